"""What a template gives its function: variables, memory, layers and reserved concurrency."""

import asyncio
import json
import zipfile

import pytest
from aiohttp import web
from structlog.testing import capture_logs

from cqs.errors import ConfigError
from cqs.trigger import read_template, run_until_idle, running
from tests.support.waiting import until
from tests.trigger.serving import port, serve  # noqa: F401

TEMPLATE = """
Transform: AWS::Serverless-2016-10-31
Conditions: {Never: !Equals [a, b]}
Resources:
  Teas: {Type: AWS::SQS::Queue}
  Cups: {Type: AWS::SQS::Queue}
  Base: {Type: AWS::Serverless::LayerVersion, Properties: {ContentUri: base}}
  Built: {Type: AWS::Serverless::LayerVersion, Properties: {ContentUri: built}, Metadata: {BuildMethod: python3.12}}
  Packed: {Type: AWS::Lambda::LayerVersion, Metadata: {"aws:asset:path": packed.zip}}
  Brew:
    Type: AWS::Serverless::Function
    Properties:
      Runtime: python3.12
      Handler: app.handler
      CodeUri: src
      MemorySize: 256
      ReservedConcurrentExecutions: 1
      Timeout: 100
      Layers: [!Ref Base, !Ref Built, !If [Never, !Ref Base, !Ref Packed], "arn:aws:lambda:us-east-1:1:layer:far:1"]
      Events:
        Tea: {Type: SQS, Properties: {Queue: !GetAtt Teas.Arn, BatchSize: 1}}
        Cup: {Type: SQS, Properties: {Queue: !GetAtt Cups.Arn, BatchSize: 1}}
"""
APP = """
import json, os, leaf, pot, water

def handler(event, context):
    seen = {"layers": [leaf.LAYER, pot.LAYER, water.LAYER], "memory": context.memory_limit_in_mb}
    with open("seen", "w") as file:
        json.dump(seen | dict(os.environ), file)
"""


@pytest.fixture
def template(tmp_path):
    for name in ("base/python/leaf", "base/python/lib/python3.12/site-packages/water", "built/pot", "src/app"):
        (path := tmp_path / f"{name}.py").parent.mkdir(parents=True, exist_ok=True)
        path.write_text(APP if name == "src/app" else f"LAYER = {name.partition('/')[0]!r}")
    with zipfile.ZipFile(tmp_path / "packed.zip", "w") as packed:
        packed.writestr("python/leaf.py", "LAYER = 'packed'")
    (path := tmp_path / "template.yaml").write_text(TEMPLATE)
    return path


@pytest.mark.slow
@pytest.mark.parametrize("region", [None, pytest.param("eu-north-1", marks=pytest.mark.extended)])
def test_a_function_has_its_layers_and_the_variables_of_lambdas_runtime(create, template, monkeypatch, region):
    create("Teas").send("a")
    monkeypatch.delenv("AWS_REGION")
    monkeypatch.delenv("AWS_DEFAULT_REGION")
    if region:
        monkeypatch.setenv("AWS_DEFAULT_REGION", region)

    with capture_logs() as logs:
        mapping = read_template(template)[0]

    assert run_until_idle(mapping) == {"completed": 1}
    expected = {
        "layers": ["packed", "built", "base"],
        "memory": "256",
        "AWS_REGION": region or "us-east-1",
        "AWS_DEFAULT_REGION": region or "us-east-1",
        "LAMBDA_TASK_ROOT": str(template.parent / "src"),
        "AWS_LAMBDA_FUNCTION_VERSION": "$LATEST",
        "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": "256",
        "AWS_LAMBDA_LOG_GROUP_NAME": "/aws/lambda/Brew",
        "AWS_LAMBDA_LOG_STREAM_NAME": "cqs-trigger",
    }
    seen = json.loads((template.parent / "src/seen").read_text())
    assert {name: seen.get(name) for name in expected} == expected
    assert {one["layer"] for one in logs if one["event"] == "layer_missing"} == {
        "arn:aws:lambda:us-east-1:1:layer:far:1"
    }


@pytest.mark.slow
async def test_reserved_concurrency_limits_the_calls_of_all_queues_together(create, template, port):  # noqa: F811
    queues, calls, counts = [create("Teas"), create("Cups")], set(), []

    async def handler(request):
        calls.add(asyncio.current_task())
        await until(lambda: not any(queue.count()[0] for queue in queues))
        await asyncio.sleep(0.1)
        counts.append(len(calls))
        calls.remove(asyncio.current_task())
        return web.Response(text="null")

    for queue in queues:
        queue.send("a")
    mappings = read_template(template, lambda_endpoint=f"http://127.0.0.1:{port.getsockname()[1]}")
    async with serve(port, handler):
        await running.run(mappings, None, asyncio.Event(), 0, until_idle=True)

    assert counts == [1, 1]


def test_a_function_without_concurrency_is_not_called(template):
    template.write_text(TEMPLATE.replace("Executions: 1", "Executions: 0"))
    with capture_logs() as logs, pytest.raises(ConfigError, match="no enabled"):
        read_template(template)
    assert "ReservedConcurrentExecutions" in logs[0]["reason"]
