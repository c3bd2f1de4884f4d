"""Tasks that are declared apart from their app."""

import importlib
import json
import subprocess
import sys
import uuid

import pytest

from cqs.consumer import App
from cqs.errors import ConfigError

TASK = "from cqs.consumer import shared_task\n@shared_task(retries=0)\ndef {}(*words): print(*words, flush=True)\n"


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """The name of a new package with two tasks."""
    name = f"shop_{uuid.uuid4().hex}"
    files = {"__init__": "", "__main__": "1 / 0", "mail": TASK.format("send"), "deep/__init__": TASK.format("dig")}
    (tmp_path / name / "deep").mkdir(parents=True)
    for path, code in files.items():
        (tmp_path / name / f"{path}.py").write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    return name


async def test_a_task_can_be_enqueued_once_an_app_has_discovered_it(shop, cqs_server, capsys):
    send = importlib.import_module(f"{shop}.mail").send.with_options(zone="acme")
    with pytest.raises(ConfigError, match=f"task send belongs to no App.*{shop}.mail"):
        await send.enqueue("early")

    app = App(pool="mail")
    app.discover(shop, f"{shop}.mail")
    await send.enqueue("hello")

    assert {name: (one.pool, one.retries) for name, one in app.handlers.items()} == dict.fromkeys(
        ["send", "dig"], ("mail", 0)
    )
    assert await app.run_until_idle() == {"completed": 1}
    assert "hello" in capsys.readouterr().out


def test_a_module_may_import_the_app_that_discovers_it(shop, tmp_path):
    (tmp_path / shop / "main.py").write_text(f"from cqs.consumer import App\napp = App()\napp.discover('{shop}.mail')")
    (tmp_path / shop / "mail.py").write_text(f"from {shop}.main import app\n" + TASK.format("send"))

    assert list(importlib.import_module(f"{shop}.mail").app.handlers) == ["send"]


def test_what_cannot_be_discovered(shop):
    App().discover(f"{shop}.mail")
    app = App()
    app.task(name="dig")(lambda: None)

    with pytest.raises(ValueError, match="task send belongs to another App"):
        app.discover(f"{shop}.mail")
    with pytest.raises(ValueError, match="two tasks called dig"):
        app.discover(f"{shop}.deep")
    with pytest.raises(ModuleNotFoundError, match="missing"):
        app.discover(f"{shop}.missing")
    for modules in [(), ([shop],)]:
        with pytest.raises(ValueError, match="expected names of modules"):
            app.discover(*modules)


@pytest.mark.extended
def test_child_processes_discover_them_too(shop, cqs_server, tmp_path):
    (tmp_path / "myapp.py").write_text(f"from cqs.consumer import App\napp = App()\napp.discover('{shop}')")

    def run(*arguments):
        return subprocess.check_output([sys.executable, *arguments], cwd=tmp_path, text=True)

    run("-c", f"import myapp; from {shop}.deep import dig; dig.enqueue_sync('a', 'hole')")

    assert run("-m", "cqs", "work", "myapp", "--until-idle", "--processes", "1") == "a hole\n"


@pytest.mark.slow
def test_a_worker_names_what_it_has_found_and_what_it_has_passed_over(shop, cqs_server, tmp_path):
    files = {
        "myapp": f"from cqs.consumer import App\napp = App()\napp.discover('{shop}', '{shop}.named')",
        "sibling": TASK.format("sweep").replace("retries=0", "cron='0 4 * * *'"),
        f"{shop}/tasks": "import sibling\n" + TASK.format("report").replace("retries=0", "cron='0 5 * * *'"),
        f"{shop}/bare/inner/bills": TASK.format("bill"),
        f"{shop}/named/parcels": TASK.format("ship"),
        f"{shop}/.hidden/copy": "1 / 0",
    }
    for name, code in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / f"{name}.py").write_text(code)

    command = [sys.executable, "-m", "cqs", "work", "myapp", "--until-idle"]
    log = subprocess.run(command, cwd=tmp_path, capture_output=True, check=True).stderr

    events = {line["event"]: line for line in map(json.loads, log.splitlines())}
    assert events["worker_starting"]["tasks"] == ["dig", "report", "send", "ship"]
    assert events["modules_not_discovered"]["modules"] == [f"{shop}.bare.inner.bills"]
    assert events["tasks_not_discovered"]["tasks"] == ["sibling.sweep"]
    assert events["worker_starting"]["periodic"] == ["report"]
