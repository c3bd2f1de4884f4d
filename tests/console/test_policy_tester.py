"""The test of a policy answers as the server does, and tells a viewer nothing about users that they may not see."""

import html
import json
import re

import pytest

from cqs.admin.console import About
from cqs.auth.policy.identity import compose
from cqs.model.identity import Role
from cqs.model.queue import QueueName
from cqs.service import queues
from tests.console.desk import make_desk
from tests.support.engine import ACCOUNT

PAGE = f"/q/{ACCOUNT}/orders/policy"
OTHER = "111122223333"
ALLOW = {
    "Effect": "Allow",
    "Principal": {"AWS": OTHER},
    "Action": "sqs:SendMessage",
    "Resource": "*",
    "Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}},
}
DENY = {"Effect": "Deny", "Principal": {"AWS": f"arn:aws:iam::{OTHER}:user/bob"}, "Action": "sqs:*", "Resource": "*"}


@pytest.fixture
async def desk(request):
    """The queue `orders` and several users, in enforced mode unless the test names another. Root is logged in."""
    desk = await make_desk(about=About(mode=getattr(request, "param", "enforced")))
    await desk.bench.create("orders", policy=json.dumps({"Version": "2012-10-17", "Statement": [ALLOW, DENY]}))
    await desk.accounts.add_user("shop", ACCOUNT, Role.OPERATOR, policy=compose([], {"send": ["orders"]}))
    for name, role, account in (
        ("root", Role.ADMINISTRATOR, ACCOUNT),
        ("reader", Role.READ_ONLY, ACCOUNT),
        ("gone", Role.OPERATOR, ACCOUNT),
        ("ann", Role.ADMINISTRATOR, OTHER),
        ("bob", Role.OPERATOR, OTHER),
    ):
        await desk.add_user(name, role, account)
    await desk.accounts.set_user_enabled("gone", False)
    await desk.log_in("root")
    yield desk
    await desk.client.close()


async def ask(desk, caller, action="SendMessage", ip="192.0.2.7", page=PAGE, **more):
    """Returns the verdict or the errors, without the words of the question's fields."""
    answer = await desk.post(f"{page}/try", caller=caller, action=action, ip=ip, **more)
    return html.unescape(" ".join(re.findall(r'class="(?:note|field-error)[^>]*>([^<]*)', answer.text))) or answer.words


async def test_the_answer_follows_the_user_and_both_policies(desk):
    for question, answer in {
        ("shop",): "Yes. The role operator allows SendMessage, and statement 1 of the user's policy",
        (f"{ACCOUNT}/shop", "DeleteQueue"): "no identity-based policy allows the sqs:deletequeue action",
        ("reader",): "the role read_only does not allow it",
        ("gone",): "No. gone is disabled.",
        ("nobody",): f"No. Account {ACCOUNT} has no user 'nobody'.",
        (f"{OTHER}/shop",): f"No. Account {OTHER} has no user 'shop'.",
        (f"{OTHER}/ann",): "Yes. The role administrator allows SendMessage, and so does the resource's policy",
        (f"{OTHER}/ann", "SendMessage", "198.51.100.1"): "No.",
        (f"{OTHER}/ann", "ReceiveMessage"): "No.",
        (f"{OTHER}/bob",): "explicit deny",
        (OTHER,): "That depends on the user.",
        ("999999999999",): "No policy in force lets 999999999999 see this queue",
        (f"{OTHER}/<b>",): "Enter a user, an account",
        ("",): "Enter a user, an account",
        ("shop", "Soar"): "'Soar' is no action",
        ("shop", "SendMessage", "here"): "'here' is not an IP address.",
    }.items():
        assert answer in await ask(desk, *question), question
    assert "No. gone is disabled." in (await desk.get(f"{PAGE}?caller=gone")).words, "also without a script"


def deny_unless(key, operator="NotIpAddress", value="10.0.0.0/8"):
    statement = DENY | {"Principal": "*", "Condition": {operator: {key: value}}}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


async def test_a_condition_that_the_question_leaves_open_gives_no_yes(desk):
    by_address, by_agent = deny_unless("aws:sourceip", "IpAddress"), deny_unless("aws:UserAgent", "StringLike", "old*")

    for caller, ip, policy, key in (
        ("shop", "", by_address, "aws:SourceIp"),
        (ACCOUNT, "", by_address, "aws:SourceIp"),
        ("shop", "10.0.0.1", by_agent, "aws:UserAgent"),
    ):
        answer = await ask(desk, caller, ip=ip, policy=policy)
        assert answer.startswith("That depends on the call.") and f"A condition on {key}," in answer
    assert re.match(r"No\..*A condition on aws:SourceIp", await ask(desk, f"{OTHER}/ann", ip=""))
    assert (await ask(desk, "shop", ip="", policy="")).startswith("Yes.")


async def test_the_policy_is_tested_as_it_is_typed_and_is_not_saved(desk):
    typed = deny_unless("aws:SourceIp")

    assert "explicit deny" in await ask(desk, "shop", policy=typed)
    assert "It is not saved" in (await desk.post(f"{PAGE}/try", caller="shop", policy=typed)).words
    assert (await ask(desk, "shop", policy="{")).startswith("Nothing was tested")
    assert (await ask(desk, "shop")).startswith("Yes.")


@pytest.mark.parametrize("desk", ["signed"], indirect=True)
async def test_an_allow_admits_no_other_account_in_signed_mode(desk):
    assert (await ask(desk, f"{OTHER}/ann")).startswith("No.")


async def test_a_viewer_learns_nothing_of_users_whom_they_do_not_manage(desk):
    await desk.log_in("reader")
    answers = {await ask(desk, name, "DeleteQueue") for name in ("shop", "gone", "root", "nobody")}
    assert len(answers) == 1 and answers.pop().startswith("That depends on the user.")
    assert "the role read_only does not allow it" in await ask(desk, "reader")

    await desk.log_in("ann")
    await queues.create(desk.bench.engine, QueueName(OTHER, "own"), {}, {})
    shop, nobody = [await ask(desk, f"{ACCOUNT}/{name}", page=f"/q/{OTHER}/own/policy") for name in ("shop", "nobody")]
    assert shop.startswith("No, for an operator") and shop.replace("shop", "nobody") == nobody
