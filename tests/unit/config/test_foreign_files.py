"""The files of ElasticMQ and goaws declare the same queues here, and what has no effect is named."""

import json
import socket
import subprocess
import sys

import pytest

from cqs.config import load, report
from cqs.errors import ConfigError
from cqs.model.queue import QueueName
from cqs.server.runtime import declared_queues, declared_topics
from tests.support.engine import make_bench
from tests.support.subscribers import LOOPBACK

ELASTICMQ = """\
include classpath("application.conf")

node-address { host = "*" }
rest-sqs {
  enabled = true
  bind-port = 9400
  bind-port = ${?SQS_PORT}
  bind-hostname = "0.0.0.0"
}
messages-storage.password = sesame
aws { region = eu-west-1, accountId = 000011112222 }

queues {
  orders {
    defaultVisibilityTimeout = 2 minutes
    delay = 5000 // milliseconds
    receiveMessageWait = 0 seconds
    deadLettersQueue { name = "orders-dead", maxReceiveCount = 3 }
    copyTo = audit
    tags { team = Müller, "app.version" = 1.10 }
  }
  payments {
    fifo = true
    content-based-deduplication = on
    message-retention-period = 1 day
    maximum-message-size = 64 KiB
    dead-letters-queue { name = failed, max-receive-count = 2 }
  }
  failed { fifo = true }
  "quoted.fifo" { }
}
"""

GOAWS = """\
Dev:
  Port: 1
Local:
  Host: goaws
  SqsPort: 9400
  Region: eu-west-1
  AccountId: 000011112222
  QueueAttributeDefaults:
    VisibilityTimeout: 40
    ReceiveMessageWaitTimeSeconds: 0
  Queues:
    - Name: orders
      VisibilityTimeout: 120
      RedrivePolicy: '{"maxReceiveCount": 3, "deadLetterTargetArn": "arn:aws:sqs:local:queue:no"}'
    - Name: no
      Colour: red
  Topics:
    - Name: events
      Subscriptions:
        - QueueName: orders
          Raw: True
          FilterPolicy: '{"kind": ["order"]}'
        - QueueName: no
        - QueueName: mail.fifo
        - Protocol: https
"""


@pytest.fixture
def read(tmp_path):
    def read(name, text, encoding="utf-8", **environ):
        (tmp_path / name).write_bytes(text.encode(encoding))
        return load({}, environ, str(tmp_path / name))

    return read


def summarize(loaded):
    return {q.name: (q.attributes, q.dead_letter and (q.dead_letter, q.receive_count_max)) for q in loaded.queues}


def ignored(loaded):
    (warning,) = (one for one in loaded.warnings if ": ignored: " in one)
    return warning.partition(": ignored: ")[2]


def test_elasticmq_file_declares_its_queues(read):
    loaded = read("elasticmq.conf", ELASTICMQ)

    times = {"VisibilityTimeout": "120", "DelaySeconds": "5", "ReceiveMessageWaitTimeSeconds": "0"}
    fifo = {"MessageRetentionPeriod": "86400", "MaximumMessageSize": "65536", "ContentBasedDeduplication": "true"}
    assert summarize(loaded) == {
        "orders": (times, ("orders-dead", 3)),
        "orders-dead": ({}, ""),
        "payments.fifo": (fifo, ("failed.fifo", 2)),
        "failed.fifo": ({}, ""),
        "quoted.fifo": ({}, ""),
    }
    assert loaded.queues[1].tags == {"team": "Müller", "app.version": "1.10"}
    assert ignored(loaded) == (
        "rest-sqs.bind-hostname (to listen there, pass --host 0.0.0.0), node-address, messages-storage, "
        "queues.orders.copyTo"
    )


@pytest.mark.parametrize(
    ("written", "is_warned"),
    [("30", True), ('"30"', True), ("1.5", True), ("0", False), ("30s", False), ("30 ms", False)],
)
def test_elasticmq_duration_without_a_unit_gets_a_warning(read, written, is_warned):
    warnings = read("e.conf", f"queues {{ a.defaultVisibilityTimeout = {written} }}").warnings

    assert len(warnings) == is_warned
    assert all("a.defaultVisibilityTimeout" in one and "milliseconds" in one and "gives 0 s" in one for one in warnings)


def test_goaws_file_declares_its_queues(read):
    loaded = read("goaws.yaml", GOAWS)

    assert summarize(loaded) == {
        "orders": ({"VisibilityTimeout": "120"}, ("no", 3)),
        "no": ({"VisibilityTimeout": "40"}, ""),
        "mail.fifo": ({"VisibilityTimeout": "40"}, ""),
    }
    assert ignored(loaded) == (
        "Dev, Local.Host, Local.Queues[1].Colour, Local.Topics[0].Subscriptions[2] (a FIFO queue needs a FIFO topic), "
        "Local.Topics[0].Subscriptions[3] (EndPoint must be an http or https URL)"
    )


async def test_goaws_webhooks_are_confirmed_and_a_refused_one_is_only_a_warning(read):
    text = """
Local:
  Topics:
    - Name: events
      Subscriptions:
        - {Protocol: https, EndPoint: "https://me:s3cret@hooks.invalid/a"}
        - {Protocol: http, EndPoint: "http://127.0.0.1:1/a", Raw: true, FilterPolicy: '{"kind": ["order"]}'}
        - {Protocol: http, EndPoint: "me:s3cret@127.0.0.1:1"}
"""
    loaded, bench = read("goaws.yaml", text), await make_bench(tuning=LOOPBACK)

    (warning,) = await declared_topics.declare(bench.engine, loaded.topics)

    (made,) = (await bench.store.list_topics())[0].subscriptions
    assert (made.endpoint, made.is_pending, made.is_raw) == ("http://127.0.0.1:1/a", False, True)
    assert made.filter_policy == '{"kind": ["order"]}'
    assert "subscription 'https://hooks.invalid'" in warning and "webhook_hosts" in warning
    assert ignored(loaded) == "Local.Topics[0].Subscriptions[2] (EndPoint must be an http or https URL)"
    assert "events -> https://hooks.invalid, http://127.0.0.1:1  (" in report.as_text(loaded)
    assert "s3cret" not in warning + report.as_text(loaded) + repr(loaded)


async def test_goaws_file_declares_its_topics(read):
    loaded, bench = read("goaws.yaml", GOAWS), await make_bench()

    await declared_queues.declare(bench.engine, loaded.queues)
    await declared_topics.declare(bench.engine, loaded.topics)

    (topic,) = await bench.engine.store.list_topics()
    subscribed = {one.endpoint.rpartition(":")[2]: (one.is_raw, one.filter_policy) for one in topic.subscriptions}
    assert (topic.account, topic.name) == ("000011112222", "events")
    assert subscribed == {"orders": (True, '{"kind": ["order"]}'), "no": (False, "")}


@pytest.mark.parametrize(("name", "text"), [("CUSTOM.CONF", ELASTICMQ), ("GOAWS.YML", GOAWS)], ids=["hocon", "yaml"])
async def test_server_starts_with_it_on_loopback_however_it_was_saved(read, name, text):
    loaded = read(name, text.replace("\n", "\r\n"), "utf-8-sig")
    bench = await make_bench()

    await declared_queues.declare(bench.engine, loaded.queues)

    listening, behaviour = loaded.config.listening, loaded.config.behaviour
    assert (listening.host, listening.is_open_to_network, listening.port) == ("127.0.0.1,::1", False, 9400)
    assert (behaviour.region, behaviour.account) == ("eu-west-1", "000011112222")
    assert bench.engine.registry.find(QueueName("000011112222", "orders")).settings.visibility_ms == 120_000


def test_the_dead_letter_queue_of_an_elasticmq_fifo_queue_is_one_too(read):
    loaded = read("e.conf", 'queues.jobs { fifo = true, deadLettersQueue { name = "dead", maxReceiveCount = 2 } }')

    assert sorted(summarize(loaded)) == ["dead.fifo", "jobs.fifo"]


def declare_in_elasticmq(source, target, others):
    dead = f'deadLettersQueue {{ name = "{target}", maxReceiveCount = 2 }}'
    return "e.conf", "\n".join([f'queues."{source}" {{ {dead} }}', *(f'queues."{name}" {{}}' for name in others)])


def declare_in_goaws(source, target, others):
    policy = json.dumps({"maxReceiveCount": 2, "deadLetterTargetArn": f"arn:aws:sqs:local:queue:{target}"})
    queues = [{"Name": source, "RedrivePolicy": policy}, *({"Name": name} for name in others)]
    return "g.yaml", json.dumps({"Local": {"Queues": queues}})


@pytest.mark.parametrize("declare", [declare_in_elasticmq, declare_in_goaws])
@pytest.mark.parametrize(
    ("source", "written", "used"),
    [
        ("jobs.fifo", "dead", "dead.fifo"),
        ("jobs", "dead.fifo", "dead"),
        ("jobs.fifo", "jobs", "jobs-dead.fifo"),
        ("jobs", "jobs.fifo", "jobs-dead"),
    ],
)
async def test_dead_letter_queue_of_the_other_type_is_replaced_with_a_warning(read, declare, source, written, used):
    loaded, bench = read(*declare(source, written, [written])), await make_bench()

    await declared_queues.declare(bench.engine, loaded.queues)

    (warning,) = loaded.warnings
    assert f"queue {source}: its dead letters go to {used}, not to {written}: " in warning
    assert summarize(loaded) == {source: ({}, (used, 2)), written: ({}, ""), used: ({}, "")}
    assert bench.engine.registry.find(QueueName("000000000000", source)).settings.redrive.target_arn.endswith(used)


@pytest.mark.parametrize("declare", [declare_in_elasticmq, declare_in_goaws])
def test_dead_letter_queue_is_announced_unless_it_is_declared(read, declare):
    (warning,) = read(*declare("jobs", "dead", ["deda"])).warnings

    assert warning.endswith("queue jobs: its dead-letter queue dead is not declared, and is created")
    assert read(*declare("jobs", "dead", ["dead"])).warnings == ()


def test_elasticmq_dead_letter_queue_is_found_by_the_name_of_its_section(read):
    text = "queues { a { fifo = true, deadLettersQueue { name = b, maxReceiveCount = 2 } }, b.fifo = true }"

    loaded = read("e.conf", text)

    assert (summarize(loaded)["a.fifo"], loaded.warnings) == (({}, ("b.fifo", 2)), ())


def test_elasticmq_queue_that_denies_its_suffix_is_named(read):
    loaded = read("e.conf", 'queues { "a.fifo" { fifo = false } }')

    assert ignored(loaded) == "queues.a.fifo.fifo (its name makes it a FIFO queue)"


def test_goaws_subscriptions_that_are_dropped_are_named_and_create_no_queue(read):
    listeners = [{"QueueName": "a", "Raw": True}, {"QueueName": "a"}, {"QueueName": "b", "Protocol": "email"}]

    loaded = read("g.yaml", json.dumps({"Local": {"Topics": [{"Name": "news", "Subscriptions": listeners}]}}))

    (kept,) = loaded.topics[0].subscriptions
    assert (kept.queue, kept.attributes["RawMessageDelivery"]) == ("a", "true")
    assert list(summarize(loaded)) == ["a"]
    assert "[1] (a is subscribed already, with other options)" in ignored(loaded)
    assert "[2] (only queues and webhooks can subscribe)" in ignored(loaded)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("cqs.toml", '# ours\r[[queue]]\rname = "a"\r'),
        ("e.conf", "// theirs\rqueues {\r  # one\r  a {}\r}\r"),
        ("e.conf", 'include "more.conf"'),
        ("g.yaml", "Local:\r  Queues:\r    - Name: a\r"),
    ],
)
def test_lines_may_end_with_cr(read, tmp_path, name, text):
    (tmp_path / "more.conf").write_bytes(b"# more\rqueues.a {}\r")

    assert list(summarize(read(name, text))) == ["a"]


def test_elasticmq_file_turns_on_auto_create(read):
    loaded = read("e.conf", "auto-create-queues { enabled = true, template.delay = 1s }")

    assert (loaded.config.behaviour.is_auto_create, ignored(loaded)) == (True, "auto-create-queues.template")


def test_hocon_substitutes_variables_and_our_own_take_precedence(read):
    assert read("e.conf", ELASTICMQ, SQS_PORT="9500\r").config.listening.port == 9500
    assert read("e.conf", ELASTICMQ, CQS_PORT="9600").config.listening.port == 9600


@pytest.mark.parametrize("form", ['url("{}")', '"{}"', 'required(url("{}"))'])
def test_files_are_included_and_urls_are_not_fetched(read, tmp_path, form):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        include = "include " + form.format(f"http://127.0.0.1:{listener.getsockname()[1]}/q.conf")
        (tmp_path / "more.conf").write_text(f"{include}\nqueues.a {{}}", encoding="utf-8-sig")

        loaded = read("e.conf", 'include "more.conf"\ninclude "absent.conf"')

        with pytest.raises(BlockingIOError):
            listener.accept()
    assert summarize(loaded) == {"a": ({}, "")}
    assert ignored(loaded) == f"{include} (only files are included), include {tmp_path / 'absent.conf'} (no such file)"


def test_elasticmq_has_any_word_as_account(read):
    loaded = read("e.conf", "aws { accountId = dev }")

    assert (loaded.origins["account"], ignored(loaded)) == ("default", "aws.accountId")


def test_goaws_has_its_own_port_and_any_word_as_account(read):
    loaded = read("g.yaml", "Test:\n  AccountId: queue")

    assert (loaded.config.listening.port, loaded.origins["account"]) == (4100, "default")
    assert ignored(loaded) == "Test.AccountId"


@pytest.mark.parametrize("name", ["cqs.conf", "cqs.yaml"])
def test_toml_is_read_under_any_name(read, name):
    assert read(name, 'auth = "signed"\nqueues = ["a"]').config.security.auth == "signed"


def test_hocon_that_is_also_toml_is_read_as_elasticmqs(read):
    assert read("e.conf", "rest-sqs.bind-port = 9400").config.listening.port == 9400


@pytest.mark.parametrize(
    ("name", "text", "words"),
    [
        ("cqs.conf", "auth = signed", "is not valid TOML: .*at line 1, column 8"),
        ("e.conf", "queues {\n a {", r"read as ElasticMQ's: .*\(at line 2\)"),
        ("e.conf", "queues { a.delay = soon }", "queues.a.delay = 'soon' can't be used; expected a time"),
        ("e.conf", "queues { a.fifo {} }", 'needs quotes: "a.fifo"'),
        ("e.conf", "queues { a = 1 }", "queues.a must hold names and values"),
        ("e.conf", "queues { a.deadLettersQueue.name = b }", "needs name and maxReceiveCount"),
        ("e.conf", "rest-sqs { bind-port = ${PORT} }", r"\$\{PORT\}"),
        ("e.conf", 'include required("absent.conf")', "absent.conf"),
        ("g.yaml", "Local:\n  Queues: [", "read as goaws's: [^\n]*line 2"),
        ("g.yaml", "port: 1\nauth: signed", "written in TOML"),
        ("g.yaml", "A: {}\nB: {}", "of the environments A, B"),
        ("g.yaml", "Local: {Queues: a}", "Local.Queues must be a list"),
        ("g.yaml", "Local: {Queues: [{Name: a, RedrivePolicy: b}]}", r"Queues\[0\].RedrivePolicy must be JSON"),
    ],
)
def test_mistakes_are_named(read, name, text, words):
    with pytest.raises(ConfigError, match=f"^config: file .*{words}"):
        read(name, text)


def test_parsers_are_not_imported_without_such_a_file():
    code = "import sys, cqs.config; cqs.config.load({}, {}); print({'yaml', 'hocon'} & set(sys.modules))"

    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"


def test_mistakes_in_goaws_topics_are_named_and_prevent_no_start(read):
    listeners = [{"QueueName": "a", "Raw": "maybe"}, {"QueueName": "b", "FilterPolicy": "{"}, *[{"QueueName": "c"}] * 2]
    topics = [{"Name": "a.b"}, {"Name": "news", "Subscriptions": listeners}, {"Name": "news"}]

    loaded = read("goaws.yaml", json.dumps({"Local": {"Topics": topics}}))

    assert [(topic.name, [one.queue for one in topic.subscriptions]) for topic in loaded.topics] == [("news", ["c"])]
    assert [queue.name for queue in loaded.queues] == ["a", "b", "c"]
    assert all(reason in loaded.warnings[0] for reason in ("no valid Name", "Raw must be", "FilterPolicy"))
