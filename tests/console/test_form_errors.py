"""Every form shows all of its errors at once, beside their fields, and uses or refuses each value."""

import pytest

from cqs.admin.forms.problems import explain
from cqs.errors import InvalidAttributeValue, InvalidParameter, InvalidParameterValue
from cqs.model.queue import QueueName, Redrive
from cqs.service import queues
from tests.console.forms import read_all_fields, read_fields, read_problems
from tests.console.message_helpers import ORDERS
from tests.support.engine import ACCOUNT

CREATE, OTHER = "/queues/create", "111122223333"
EVENTS, JOBS = f"/t/{ACCOUNT}/events", f"/q/{ACCOUNT}/jobs"
ROWS = {"attribute_name": ["", "n", "ok"], "attribute_type": ["String", "Number", "String"]}
ROWS["attribute_value"] = ["nameless", "one", "fine"]


@pytest.fixture(autouse=True)
async def things(desk):
    await desk.bench.create("orders")
    await queues.create(desk.bench.engine, QueueName(ACCOUNT, "jobs"), {}, {"cqs:pool": "true"})
    await desk.post("/topics", name="events")


async def open_create(desk):
    return read_fields(await desk.get("/queues/new"), CREATE)


@pytest.mark.parametrize(
    ("path", "typed"),
    [
        (
            CREATE,
            {"name": "a b", "visibility_ms": "soon", "dead_letter": "none", "tags": "cqs:rate = x", "policy": "{"},
        ),
        (CREATE, {"name": "orders", "dead_letter": "a b", "receive_count_max": "0"}),
        (f"{ORDERS}/settings", {"delay_ms": "1 y", "dead_letter": "none", "tags": "a\na"}),
        (f"{ORDERS}/send", {"body": "\x01", "delay": "1 d", "group": "a b"}),
        (f"{ORDERS}/send", {"lines": "x", "lines_group": "a b"}),
        (f"{ORDERS}/policy", {"policy": "{"}),
        (f"{ORDERS}/policy/add", {"label": "a b", "accounts": "1", "actions": []}),
        (f"{JOBS}/tenant?tenant=acme", {"weight": "0", "rate": "fast"}),
        ("/topics", {"name": "a b", "is_content_dedup": "1"}),
        (EVENTS, {"queue": "a b", "dead_letter": "x.fifo", "FilterPolicy": '{"a": 1}', "DeliveryPolicy": "{"}),
        (f"{EVENTS}/publish", {"subject": "s" * 101, "body": "", "group": "a b"}),
        ("/users/add", {"name": "a b", "account": "1"}),
    ],
)
async def test_all_wrong_fields_are_marked_at_once_and_keep_their_values(desk, path, typed):
    page = await desk.post(path, (await open_create(desk) if path == CREATE else {}) | typed)

    problems = read_problems(page)
    assert (page.status, set(problems)) == (422, set(typed) - {"lines"})
    for text in problems.values():
        assert text.endswith(".") and not any(raw in text for raw in ("Reason:", "parameter", "deadLetterTargetArn"))
    shown = read_all_fields(page)
    kept = {name: "".join(shown.get(name, [])).replace("\r", "") for name in typed}
    assert kept == {name: value or "" for name, value in typed.items()}


@pytest.mark.parametrize(
    "typed",
    [{"receive_count_max": "10"}, {"allowed_sources": "jobs"}, {"kms_key_id": "alias/x"}, {"kms_reuse_s": "1 h"}],
)
async def test_a_setting_that_would_have_no_effect_is_refused(desk, typed):
    created = await desk.post(CREATE, await open_create(desk) | typed, name="new")
    saved = await desk.post(f"{ORDERS}/settings", typed)

    assert list(read_problems(created)) == list(read_problems(saved)) == list(typed)


async def test_a_fifo_setting_of_a_standard_queue_is_refused(desk):
    page = await desk.post(CREATE, await open_create(desk), name="new", is_content_dedup="1")

    assert list(read_problems(page)) == ["is_content_dedup"]


async def test_a_dead_letter_queue_is_set_and_removed_by_its_name_alone(desk):
    path, registry = f"{JOBS}/settings", desk.bench.engine.registry
    await desk.post(path, read_fields(await desk.get(path), path), dead_letter="orders")
    assert registry.find(QueueName(ACCOUNT, "jobs")).settings.redrive == Redrive(
        registry.find(QueueName(ACCOUNT, "orders")).arn, 10
    )

    await desk.post(path, read_fields(await desk.get(path), path), dead_letter="")
    assert registry.find(QueueName(ACCOUNT, "jobs")).settings.redrive is None


@pytest.mark.parametrize("path", [f"{ORDERS}/send", f"{EVENTS}/publish"])
async def test_each_wrong_attribute_is_marked_in_its_row(desk, path):
    page = await desk.post(path, ROWS, body="x")

    assert list(read_problems(page)) == ["attribute-1", "attribute-2"]
    assert 'value="nameless"' in page.text


async def test_an_error_that_only_the_service_finds_is_in_plain_words_too(desk):
    row = {"attribute_name": "cqs.priority", "attribute_type": "Number", "attribute_value": "9999"}

    page = await desk.post(f"{JOBS}/send", row, body="x")

    assert "Not done. cqs.priority: " in page.words


async def test_a_scope_without_a_filter_is_refused(desk):
    page = await desk.post(EVENTS, queue="orders", FilterPolicyScope="MessageBody")

    assert list(read_problems(page)) == ["FilterPolicy"]


async def test_a_new_queue_keeps_its_account_after_a_mistake(desk):
    refused = await desk.post(CREATE, await open_create(desk), name="a b", account=OTHER)
    await desk.post(CREATE, read_fields(refused, CREATE), name="mended")

    assert desk.bench.engine.registry.get(QueueName(OTHER, "mended")) is not None


async def test_a_password_is_not_shown_again(desk):
    page = await desk.post("/users/add", name="a b", role="administrator", password="tiny!")

    assert list(read_problems(page)) == ["name", "password"]
    assert "tiny!" not in page.text


async def test_a_form_that_a_redirect_leads_back_to_has_its_error_and_its_value(desk):
    page = await desk.post(f"{EVENTS}/delete", typed="evnts", back=f"/ADMIN{EVENTS}/delete")

    assert list(read_problems(page)) == ["typed"]
    assert 'value="evnts"' in page.text


async def test_the_small_fields_of_a_message_and_of_dead_letters_show_their_errors(desk):
    dead = await desk.bench.create("dead")
    await desk.bench.create("source", redrive=Redrive(dead.arn, 1))
    await desk.bench.send(dead, "held", "ready")
    held, path = (await desk.bench.receive(dead, 1))[0].message.message_id, f"/q/{ACCOUNT}/dead"

    hide = {"do": "hide", "chosen": held, "for": "long", "back": f"/ADMIN{path}/messages/{held}"}
    hidden = await desk.post(f"{path}/messages/chosen", hide)
    moved = await desk.post(f"{path}/redrive", which="all", target="none", back=f"/ADMIN{path}/dead-letters")

    assert (list(read_problems(hidden)), list(read_problems(moved))) == (["for"], ["target"])
    assert 'value="long"' in hidden.text and 'value="none"' in moved.text


async def test_an_edit_keeps_its_text_if_the_original_and_the_target_are_both_missing(desk):
    page = await desk.post(f"{ORDERS}/messages/gone/edit", body="my text", target="none")

    assert (page.status, "my text" in page.words) == (422, True)


async def test_values_that_are_too_many_for_a_cookie_leave_the_error_whole(desk):
    many = {f"field{number}": "x" * 200 for number in range(100)}

    page = await desk.post(f"{EVENTS}/delete", many, back=f"/ADMIN{EVENTS}/delete")

    assert "Nothing was done: type 'events' to continue." in page.words


@pytest.mark.parametrize("search", ["tenants?prefix=a+b", "tenants?prefix=a+b/c", "tenant?tenant=acme&prefix=a+b"])
async def test_a_search_for_an_impossible_tenant_stays_on_its_page(desk, search):
    page = await desk.get(f"{JOBS}/{search}")

    assert (page.status, list(read_problems(page))) == (200, ["prefix"])
    assert "Set limits for" not in page.words


@pytest.mark.parametrize("search", ["group=a b", "tenant=a b", "tenant=a/b"])
async def test_an_impossible_name_in_a_pools_filter_is_marked(desk, search):
    assert list(read_problems(await desk.get(f"{JOBS}/messages?{search}"))) == [search.partition("=")[0]]


@pytest.fixture
async def letter(desk):
    """The queue `dead`, a dead-letter queue that holds the message "needle"."""
    dead = await desk.bench.create("dead")
    await desk.bench.create("source", redrive=Redrive(dead.arn, 1))
    await desk.bench.send(dead, "needle")


@pytest.mark.parametrize("tab", ["messages", "dead-letters"])
async def test_a_filter_that_can_not_be_read_is_marked_and_lists_nothing(desk, letter, tab):
    for query, fields in {
        "since=7pm": ["since"],
        "attribute==web&until=x": ["attribute", "until"],
        "since=1m&until=2m": ["until"],
        **({"json==7": ["json"]} if tab == "messages" else {}),
    }.items():
        page = await desk.get(f"/q/{ACCOUNT}/dead/{tab}?{query}")

        assert (page.status, list(read_problems(page))) == (200, fields)
        assert f'value="{query.rpartition("&")[2].partition("=")[2]}"' in page.text and "needle" not in page.words


@pytest.mark.parametrize("tab", ["messages", "messages.csv", "dead-letters", "dead-letters.csv"])
async def test_spaces_around_a_search_are_dropped(desk, letter, tab):
    assert "needle" in (await desk.get(f"/q/{ACCOUNT}/dead/{tab}?text=+needl+")).text


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (InvalidParameterValue.of('{"a": 1}', "RedrivePolicy", "It is missing."), "It is missing."),
        (InvalidParameterValue.of("x", "cqs:rate", "It is a number."), "cqs:rate: It is a number."),
        (InvalidAttributeValue.of("Policy", "there is no Statement."), "There is no Statement."),
        (InvalidParameter("Attributes Reason: FilterPolicy: too deep"), "Too deep."),
        (InvalidParameter('FilterPolicy: too deep\n at [Source: (String)"{}"; line: 1, column: 2]'), "Too deep."),
    ],
)
def test_an_error_of_the_api_is_put_in_plain_words(error, text):
    assert explain(error) == text
