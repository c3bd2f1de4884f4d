"""Users of any role change their own password, and a login page that was left open still works."""

import pytest

from cqs.admin.security.session import IDLE_MS_MAX
from cqs.auth import users_file, users_sync
from cqs.errors import IdentityError
from cqs.model.identity import Role
from tests.console.desk import PASSWORD
from tests.console.forms import read_form

NEW = "a much better password"


@pytest.fixture
async def ann(desk):
    await desk.add_user("ann", Role.READ_ONLY)
    await desk.log_in("ann")
    return desk


def fill_in(page):
    return read_form(page, "/login") | {"user": "ann", "password": PASSWORD}


async def change(desk, current=PASSWORD, password=NEW, repeated=NEW):
    return await desk.post("/password", current=current, password=password, repeated=repeated)


async def test_a_new_password_ends_every_session_but_this_one(ann):
    other = await ann.other()
    await other.log_in("ann")

    page = await change(ann)

    assert "Your password was changed" in page.words
    assert await ann.is_in() and not await other.is_in()
    assert (await other.log_in("ann")).status == 401
    assert (await other.log_in("ann", NEW)).status == 200
    await other.client.session.close()


async def test_a_mistake_changes_nothing_and_shows_no_password(ann):
    for fields, told in (
        ({"current": "not the right one"}, "The current password is wrong."),
        ({"repeated": NEW + "!"}, "its repetition differ"),
        ({"password": "", "repeated": ""}, "A password must have 8 to 256 characters."),
    ):
        page = await change(ann, **fields)
        assert page.status == 422 and told in page.words
        assert NEW not in page.text and PASSWORD not in page.text
    assert await ann.accounts.user_with_password("ann", PASSWORD)


async def test_guesses_count_as_logins_and_are_logged_until_the_lockout(ann):
    for _ in range(7):
        await change(ann, "a guess")
    assert "Too many attempts." in (await change(ann)).words
    assert (await ann.log_in("ann")).status == 429

    ann.bench.clock.advance_ms(60_000)
    await change(ann)
    await ann.log_in_as_administrator()
    log = (await ann.get("/changes.jsonl")).text
    assert (log.count("ChangePassword"), log.count("wrong password")) == (6, 5)
    assert NEW not in log


async def test_the_old_password_can_not_undo_a_reset(ann):
    checked = await ann.accounts.user_with_password("ann", PASSWORD)
    await ann.accounts.set_password("ann", "set by an administrator")

    with pytest.raises(IdentityError, match="has been changed meanwhile"):
        await ann.accounts.change_password(checked, NEW)

    assert await ann.accounts.user_with_password("ann", "set by an administrator")


async def test_a_declared_password_is_changed_in_the_users_file(desk):
    declared = users_file.read(f'[[user]]\nname = "ann"\nrole = "operator"\npassword = "{PASSWORD}"'.encode(), "file")
    await users_sync.apply(desk.accounts, users_sync.UsersFile(declared, "file"))
    await desk.log_in("ann")

    for page in (await desk.get("/password"), await change(desk)):
        assert "Change it in that file" in page.words and "Current password" not in page.words
    assert await desk.accounts.user_with_password("ann", PASSWORD)


async def test_a_login_page_that_was_left_open_leads_to_the_page_asked_for(desk):
    await desk.add_user("ann", Role.OPERATOR)
    form = fill_in(await desk.get("/queues?q=a"))
    desk.bench.clock.advance_ms(IDLE_MS_MAX + 60_000)

    assert (await desk.post("/login", form)).path == "/ADMIN/queues?q=a"


async def test_a_login_page_that_has_lost_its_cookie_says_so_and_works_the_second_time(desk):
    await desk.add_user("ann", Role.OPERATOR)
    form = fill_in(await desk.get("/queues?q=a"))
    desk.client.session.cookie_jar.clear()

    refused = await desk.post("/login", form)

    assert "This page was out of date" in refused.words and not await desk.is_in()
    assert (await desk.post("/login", fill_in(refused))).path == "/ADMIN/queues?q=a"
