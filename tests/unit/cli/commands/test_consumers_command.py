"""`cqs consumers`, with a server on a real socket."""

from cqs.model.identity import Caller, Role
from tests.protocol.measured import measured
from tests.support.shell import Shell


async def test_people_see_who_polls_and_who_holds_a_message(monkeypatch):
    async with measured() as node:
        shell, queue = Shell(node), node.world.standard

        def act_as(**fields):
            caller = Caller(account=queue.account, user_id="AIDA1", **fields)
            monkeypatch.setattr(node.world.dispatcher.access, "authenticate", lambda *_: caller)

        assert (await shell.text("consumers", "orders")).startswith("No consumer is known")
        act_as(user="billing", subject="pod-7")
        await node.bench.send(queue, "job")
        await shell.text("receive", "orders")
        (held,) = await shell.json("peek", "orders", "--state", "in_flight")

        for more in ((), ("--message", held["MessageId"])):
            _, row = (await shell.text("consumers", "orders", *more)).splitlines()
            assert row.split()[:3] == ["billing", "(pod-7)", "127.0.0.1"]
        act_as(user="probe", role=Role.READ_ONLY)
        (one,) = (await shell.json("consumers", "orders"))["Consumers"]
        assert (one["Address"], one["Held"]) == ("", 1)
