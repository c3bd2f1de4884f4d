"""The commands that talk to a server, with a server on a real socket."""

import json

import pytest

from cqs.cli.commands.messages import receive, redrive
from cqs.cli.commands.server_command import table
from cqs.client import CallFailed
from cqs.store.interface import PairServer, StoreHost, StoreReport
from tests.protocol.measured import Measured
from tests.protocol.world import STANDARD, make_world
from tests.support.cluster import unserved
from tests.support.patching import replace_in
from tests.support.shell import NOBODY, Shell, ids
from tests.support.shell import shell as shell
from tests.unit.service.moves.dead_letters import one_pair, running


async def test_queue_is_created_listed_and_deleted(shell: Shell) -> None:
    url = (await shell.text("create", "new.fifo", "-a", "ContentBasedDeduplication=true", "-t", "team=a")).strip()

    assert url.endswith("/000000000000/new.fifo")
    assert (await shell.text("ls")).split() == ["new.fifo", "orders", "orders.fifo"]
    assert (await shell.text("ls", "new")).split() == ["new.fifo"]
    assert (await shell.run("delete", "new.fifo")).exit_code == 2
    await shell.text("delete", "new.fifo", "--yes")
    assert await shell.text("ls", "new") == ""
    assert await shell.json("ls", "new") == []


async def test_message_is_sent_peeked_received_and_deleted(shell: Shell) -> None:
    message_id = (await shell.text("send", "orders", "hello", "-a", "colour=blue", "--group", "t1")).strip()

    assert (await shell.json("peek", "orders"))[0]["MessageId"] == message_id
    assert message_id in await shell.text("peek", "orders", "--contains", "HELL", "-a", "colour=blue")
    assert (await shell.json("peek", "orders", "--id", message_id))[0]["Body"] == "hello"
    assert await shell.json("peek", "orders", "-a", "colour=red") == []
    (message,) = await shell.json("receive", "orders")
    assert message["MessageAttributes"]["colour"]["StringValue"] == "blue"
    await shell.text("delete", "orders", message["ReceiptHandle"])
    assert await shell.json("peek", "orders", "--state", "in_flight") == []


async def test_popped_message_is_gone(shell: Shell) -> None:
    await shell.text("send", "orders", "hello")

    assert await shell.text("receive", "orders", "--pop") == "hello\n"
    assert await shell.json("peek", "orders", "--state", "in_flight") == []


async def test_body_comes_from_standard_input(shell: Shell) -> None:
    await shell.text("send", "orders", given="two\nlines\n")

    assert await shell.text("receive", "orders", "--delete") == "two\nlines\n\n"
    assert await shell.text("receive", "orders") == ""


async def test_a_terminal_is_shown_nothing_that_it_would_obey(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    """Escape sequences also begin with a single character beyond ASCII, which SQS allows in bodies."""
    body = "red\u009b31m \u202egnp.exe\ttab\nline"
    await shell.text("send", "orders", body)

    piped = await shell.text("receive", "orders", "--visibility", "0")
    monkeypatch.setattr(receive, "_is_screen", lambda: True)
    seen = await shell.text("receive", "orders")

    assert piped == body + "\n"
    assert seen == "red\\x9b31m \\u202egnp.exe\ttab\nline\n"


async def test_line_ends_of_a_body_are_kept_and_bad_text_is_refused(shell: Shell) -> None:
    await shell.text("send", "orders", given="a\r\nb")
    assert (await shell.json("peek", "orders"))[0]["Body"] == "a\r\nb"

    refused = await shell.run("send", "orders", given=b"\xff")
    assert (refused.exit_code, "standard input, line 1" in str(refused.exception)) == (1, True)


async def test_lines_are_messages_and_come_in_order(shell: Shell) -> None:
    given = "".join(f"line {number}\n" for number in range(25)) + "\n"

    sent = await shell.text("send", "orders.fifo", "--lines", "--group", "g", "--dedup-id", "run-1-", given=given)

    assert len(sent.split()) == 25
    assert [message["Body"] for message in await shell.json("peek", "orders.fifo", "-n", "100")] == given.split("\n")[
        :25
    ]


async def test_refused_line_is_named(shell: Shell) -> None:
    result = await shell.run("send", "orders", "--lines", given="good\nbad\x01\n")

    assert result.exit_code == 1
    assert "Line 2: " in str(result.exception)
    assert "nothing was sent" in result.stderr


async def test_peek_goes_on_to_the_count_over_pages(shell: Shell) -> None:
    for _ in range(13):
        await shell.node.bench.send(shell.node.world.standard, *"abcdefghij")

    assert len(await shell.json("peek", "orders", "-n", "120")) == 120
    assert len(await shell.json("peek", "orders", "-n", "500")) == 130


async def test_long_listing_counts(shell: Shell) -> None:
    await shell.node.bench.send(shell.node.world.standard, "one", "two")

    lines = (await shell.text("ls", "-l", "--with-messages")).splitlines()

    assert [line.split() for line in lines][1:] == [["orders", "2", "0", "0"]]


async def test_purge_wants_to_be_told_twice(shell: Shell) -> None:
    await shell.node.bench.send(shell.node.world.standard, "one")

    refused = await shell.run("purge", "orders")
    assert (refused.exit_code, "--yes" in refused.stderr) == (2, True)
    await shell.text("purge", "orders", "--yes")

    assert await shell.json("peek", "orders") == []


async def test_dead_letters_go_back(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(redrive, "POLL_S", 0.01)
    bench = shell.node.bench
    orders, _ = await one_pair(bench, "a", "b", suffix="-1")

    async with running(bench):
        output = await shell.text("redrive", "dead-1", "--wait")

    assert output.splitlines()[-1].split()[:3] == ["COMPLETED", "2", "2"]
    assert (await bench.counts(orders)).ready == 2
    assert [task["Status"] for task in await shell.json("redrive", "dead-1", "--list")] == ["COMPLETED"]
    assert (await shell.run("redrive", "dead-1", "--cancel")).exit_code == 3


async def test_move_is_cancelled(shell: Shell) -> None:
    await one_pair(shell.node.bench, "a", suffix="-1")

    await shell.text("redrive", "dead-1", "--rate", "1")

    assert await shell.json("redrive", "dead-1", "--cancel") == {"ApproximateNumberOfMessagesMoved": 0}
    assert "is being cancelled already" in str((await shell.run("redrive", "dead-1", "--cancel")).exception)


@pytest.mark.parametrize(
    "arguments",
    [
        ("peek", "none"),
        ("receive", "none"),
        ("send", "none", "x"),
        ("peek", "orders", "--id", "none"),
        ("purge", "none", "--yes"),
    ],
)
async def test_what_does_not_exist_is_exit_code_3(shell: Shell, arguments: tuple[str, ...]) -> None:
    result = await shell.run(*arguments)

    assert result.exit_code == 3
    assert result.stderr.startswith("cqs: ")
    assert result.stderr.count("\n") == 1


async def test_a_refusal_says_what_to_do(shell: Shell) -> None:
    missing = (await shell.run("send", "none", "x")).stderr
    no_group = (await shell.run("send", "orders.fifo", "x")).stderr
    no_id = await shell.run("send", "orders.fifo", "x", "--group", "g")
    no_ids = await shell.run("send", "orders.fifo", "--lines", "--group", "g", given="x\n")
    no_dead_letters = await shell.run("redrive", "orders")

    assert "'none'; `cqs ls`" in missing and "`cqs create`" in missing
    assert "--group" in no_group
    for result in (no_id, no_ids):
        assert result.exit_code == 1 and "--dedup-id" in str(result.exception or result.output)
    assert no_dead_letters.exit_code == 1 and "RedrivePolicy" in str(no_dead_letters.exception)


@pytest.mark.parametrize(
    "arguments",
    [
        ("create", "x", "-a", "VisibilityTimeout"),
        ("send", "orders", "x", "--lines"),
        ("send", "orders.fifo", "x"),
        ("receive", "orders", "-n", "11"),
        ("peek", "orders", "--state", "gone"),
        ("ls", "--nonsense"),
        ("change", "orders", "hide", NOBODY),
        ("change", "orders", "delete", NOBODY, "--for", "5"),
        ("change", "orders", "burn", NOBODY),
        ("change", "orders", "delete"),
        ("resend", "orders"),
        ("set", "orders", "-t", "team"),
    ],
)
async def test_wrong_usage_is_exit_code_2(shell: Shell, arguments: tuple[str, ...]) -> None:
    assert (await shell.run(*arguments)).exit_code == 2


async def test_empty_queue_is_told_beside_the_output(shell: Shell) -> None:
    received = await shell.run("receive", "orders")

    assert (received.exit_code, received.stdout, received.stderr) == (0, "", "no messages\n")


async def test_empty_receive_names_a_limit(shell: Shell) -> None:
    await shell.run("set", "orders", "-t", "cqs:rate=0.001")
    assert (await shell.run("receive", "orders")).stderr == "no messages\n"
    for body in "ab":
        await shell.run("send", "orders", body)
    await shell.run("receive", "orders")

    reason = "a rate limit holds back the messages of orders"
    assert (await shell.run("receive", "orders")).stderr == f"no messages: {reason}\n"
    assert reason in (await shell.run("receive", "orders", "-o", "json")).stderr


async def test_table_shows_no_character_that_moves_the_cursor(shell: Shell) -> None:
    await shell.node.bench.send(shell.node.world.standard, "evil\u202e\tbody\x7f")

    assert r"evil\u202e\tbody\x7f" in await shell.text("peek", "orders")


async def test_node_is_drained_and_taken_in_again(shell: Shell) -> None:
    engine = shell.node.bench.engine

    assert "is draining: 0 waiting receives answered" in await shell.text("drain")
    assert engine.waiters.is_draining
    assert await shell.json("drain", "--undo") == {"Draining": False, "AnsweredReceives": 0, "Workers": 1}
    assert not engine.waiters.is_draining


@pytest.mark.parametrize("verb", ["add", "remove"])
async def test_redis_servers_do_not_change_without_cassandra(shell: Shell, verb: str) -> None:
    refused = await shell.run("redis", verb, "unix:///no/such/redis.sock")

    assert isinstance(refused.exception, CallFailed) and "Cassandra" in str(refused.exception)
    assert await shell.json("redis", "list") == []


async def test_settings_stand_at_the_left_whatever_is_beside_them(shell: Shell) -> None:
    await shell.text("set", "orders", "-t", "purpose=" + "long " * 9)

    lines = (await shell.text("set", "orders")).splitlines()

    assert [line.split()[1] for line in lines if line.startswith(("name", "DelaySeconds"))] == ["value", "0"]
    assert {len(line) - len(line.split(maxsplit=1)[1]) for line in lines if not line.startswith("tag")} == {
        lines[0].index("value")
    }


def test_numbers_stand_at_the_right_under_their_title() -> None:
    text = table(["queue", "in", ""], [["7", 5, "x"], ["long name", 1_000, 2]])

    assert text.splitlines() == ["queue        in", "7             5  x", "long name  1000  2"]


async def test_settings_and_tags_are_changed_and_shown(shell: Shell) -> None:
    await shell.text("set", "orders", "-a", "VisibilityTimeout=77", "-t", "team=a", "-t", "stage=b")
    await shell.text("set", "orders", "--untag", "stage")

    shown = await shell.json("set", "orders")
    assert (shown["Attributes"]["VisibilityTimeout"], shown["Tags"]) == ("77", {"team": "a"})
    assert "tag team" in await shell.text("set", "orders")


async def test_a_setting_that_is_refused_changes_no_tag(shell: Shell) -> None:
    result = await shell.run("set", "orders", "-a", "VisibilityTimeout=-1", "-t", "team=a")

    assert isinstance(result.exception, CallFailed)
    assert (await shell.json("set", "orders"))["Tags"] == {}


async def test_messages_are_sent_again_elsewhere(shell: Shell) -> None:
    await shell.text("create", "other")
    await shell.text("send", "orders", "-a", "colour=blue", "--", "--brokne")

    new = await shell.text("resend", "orders", *await ids(shell), "--to", "other", "--body", "mended", "--delete")

    (message,) = await shell.json("peek", "other")
    assert (message["MessageId"], message["Body"]) == (new.strip(), "mended")
    assert message["MessageAttributes"]["colour"]["StringValue"] == "blue"
    assert await ids(shell) == []


async def test_a_queue_is_paused_and_resumed(shell: Shell) -> None:
    await shell.text("send", "orders", "one")

    assert "Z. Messages still expire 4 days after" in await shell.text("pause", "orders", "--for", "30m")
    assert "until you run `cqs resume orders`" in await shell.text("pause", "orders")
    assert await shell.json("receive", "orders") == []
    assert await shell.json("resume", "orders") == {"WasPaused": True}
    assert "was not paused" in await shell.text("resume", "orders")
    assert len(await shell.json("receive", "orders")) == 1


async def test_messages_are_changed_by_their_ids(shell: Shell) -> None:
    await shell.text("send", "orders", "one")
    await shell.text("receive", "orders")
    held = await ids(shell, "in_flight")

    assert (await shell.text("change", "orders", "hide", "--for", "900", *held)).strip() == "1"
    assert await ids(shell, "in_flight") == held
    assert await shell.json("change", "orders", "reveal", *held) == {"Changed": 1}
    assert await ids(shell) == held
    await shell.node.world.json("SendMessage", QueueUrl=STANDARD, MessageBody="later", DelaySeconds=60)
    await shell.text("change", "orders", "hasten", *await ids(shell, "delayed"))
    assert len(await ids(shell)) == 2
    await shell.text("change", "orders", "delete", *await ids(shell))
    assert await ids(shell) == []


async def test_what_could_not_be_changed_is_named(shell: Shell) -> None:
    result = await shell.run("change", "orders", "delete", NOBODY, "-o", "json")

    assert json.loads(result.stdout) == {"Changed": 0, "Missed": [NOBODY]}
    assert isinstance(result.exception, CallFailed)
    assert NOBODY in str(result.exception)


async def test_statistics_of_node_and_queue(shell: Shell) -> None:
    await shell.text("send", "orders", "x")
    await shell.node.sample()

    node, queue = await shell.text("stats"), await shell.json("stats", "orders")

    assert "2 queues" in node
    assert ["SendMessage", "1", "0"] in [line.split()[:3] for line in node.splitlines()]
    assert (queue["Totals"]["Sent"], queue["Totals"]["Visible"]) == (1, 1)


async def test_statistics_name_the_data_centre_that_serves_a_queue() -> None:
    _, a, _, _ = await unserved()
    world = await make_world(bench=a)
    async with world.listening() as door:
        shell = Shell(Measured(world, door))
        nobodys = await shell.text("stats", "orders")
        await shell.text("send", "orders", "x")
        served, node = await shell.text("stats", "orders"), await shell.text("stats")

    assert ["home", "data", "centre", "none", "yet"] in [line.split() for line in nobodys.splitlines()]
    assert ["home", "data", "centre", "dc1"] in [line.split() for line in served.splitlines()]
    assert ["this", "node's", "data", "centre", "dc1"] in [line.split() for line in node.splitlines()]
    assert "home data centre" not in node


async def test_statistics_of_a_node_tell_the_hosts_of_cassandra(shell: Shell) -> None:
    known = [("10.0.0.1", "dc1", True), ("10.0.1.1", "dc2", False), ("10.0.1.2", "dc2", None)]
    hosts = tuple(StoreHost(address=address, datacenter=where, is_up=is_up) for address, where, is_up in known)
    shell.node.bench.engine.metrics.store_report = lambda: StoreReport(hosts=hosts)

    lines = [line.split() for line in (await shell.text("stats")).splitlines()]

    assert lines[-3:] == [["10.0.0.1", "dc1", "up"], ["10.0.1.1", "dc2", "down"], ["10.0.1.2", "dc2", "not", "told"]]


async def test_statistics_of_a_pair_tell_who_is_active_and_who_stands_by(shell: Shell) -> None:
    servers = tuple(PairServer(name=name, url=f"http://{name}", version="1.2", is_active=name == "b") for name in "ab")
    shell.node.bench.engine.metrics.store_report = lambda: StoreReport(servers=servers)

    lines = [line.split() for line in (await shell.text("stats")).splitlines()]

    assert lines[-2:] == [["a", "standby", "1.2", "http://a"], ["b", "active", "1.2", "http://b"]]


async def test_watching_ends_with_ctrl_c_and_130(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    turns = []

    def interrupt(seconds: float) -> None:
        turns.append(seconds)
        if len(turns) == 3:
            raise KeyboardInterrupt

    replace_in(monkeypatch, "cqs.cli.commands.server.stats", "time.sleep", interrupt)

    result = await shell.run("stats", "--watch", "--every", "0.5")

    assert (result.exit_code, turns) == (130, [0.5, 0.5, 0.5])
    assert result.stdout.count("cache hit ratio") == 3
