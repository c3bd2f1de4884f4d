"""After an action, a list is filtered and sorted as it was before."""

import pytest

from cqs.model.queue import Redrive
from tests.console.dead_letter_helpers import DEAD
from tests.console.forms import read_form
from tests.console.message_helpers import ORDERS, there

pytestmark = pytest.mark.slow
LIST = "/ADMIN/queues?q=ord&sort=-name"


async def confirm(desk, verb, referer):
    page = await desk.get(f"/queues/sure?do={verb}&chosen=orders", Referer=referer)
    return page, read_form(page, f"/queues/{verb}")


@pytest.mark.parametrize("verb", ["purge", "delete"])
async def test_confirmation_leads_back_to_the_list_even_after_a_typing_error(desk, verb):
    await desk.bench.create("orders")
    page, fields = await confirm(desk, verb, desk.origin + LIST)
    assert 'href="/ADMIN/queues?q=ord&amp;sort=-name">Cancel' in page.text

    fields = read_form(await desk.post(f"/queues/{verb}", fields, typed="order"), f"/queues/{verb}")

    assert (await desk.post(f"/queues/{verb}", fields, typed="orders")).path == LIST


@pytest.mark.parametrize("url", ["//example.invalid/queues?q=a", "http://[/ADMIN/queues?q=a", "/ADMIN/users?q=a"])
async def test_any_other_page_is_not_returned_to(desk, url):
    await desk.bench.create("orders")
    _, fields = await confirm(desk, "delete", url)

    after = await desk.post("/queues/delete", fields, typed="orders", came_from=url, follow=False)

    assert after.headers["Location"] == "/ADMIN/queues"


@pytest.mark.parametrize("field", ["back", "came_from"])
@pytest.mark.parametrize("page", ["messages", "dead-letters"])
async def test_deleting_one_message_leads_back_to_its_list(desk, page, field):
    dead = await desk.bench.create("dead")
    await desk.bench.create("orders", redrive=Redrive(dead.arn, 3))
    await desk.bench.send(dead, "red")
    (found,) = await there(desk, dead)
    listed = f"/ADMIN{DEAD}/{page}?text=red"

    after = await desk.post(f"{DEAD}/messages/chosen", {field: listed}, do="delete", chosen=found.message.message_id)

    assert after.path == listed


async def test_saving_limits_keeps_the_search_for_zones_of_that_tenant_only(desk):
    await desk.bench.create("orders", {"cqs:pool": "true"})
    acme, searched = f"{ORDERS}/tenant?tenant=acme", f"/ADMIN{ORDERS}/tenant?tenant=acme&prefix=u"

    assert (await desk.post(acme, back=searched)).path == searched
    assert (await desk.post(acme, back=searched.replace("acme", "other"))).path == f"/ADMIN{acme}"


async def test_new_filter_keeps_the_order(desk):
    assert read_form(await desk.get("/queues?sort=-name"), 'aria-label="Filter"') == {"sort": ["-name"]}
