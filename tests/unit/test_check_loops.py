"""The lint's check finds each way around the supervisor of loops."""

import pytest

from tests.check_loops import find_problems
from tests.unit.sources import Source


def check(*lines, exempt=()):
    return find_problems([Source("cqs/own.py", "cqs.own", "\n".join(lines))], exempt)


@pytest.mark.parametrize(
    "lines",
    [
        ("async def run():", " while True:", "  await step()"),
        ("async def run():", " while is_on:", "  await clock.sleep(1)"),
        ("async def run():", " while True:", "  if await event.wait():", "   return"),
        ("class Own:", " def run(self):", "  loop.call_later(1, self.run)"),
        ("def run():", " loop.call_later(1, tick)", "def tick():", " run()"),
        ("async def run():", " while True:", "  await report_progress()", "def start():", " create_task(run())"),
        ("def run():", " threading.Thread(target=step).start()"),
    ],
)
def test_a_loop_of_its_own_is_refused_unless_it_is_listed(lines):
    (problem,) = check(*lines)

    assert problem.startswith("cqs/own.py:run repeats work")
    assert check(*lines, exempt=["cqs/own.py:run"]) == []


def test_a_step_may_go_on_while_it_reports_progress():
    assert check("async def run():", " while True:", "  report_progress()", "  await clock.sleep(1)") == []


def test_an_outdated_exemption_is_refused():
    assert check("def run(): pass", exempt=["cqs/own.py:run"]) == [
        "cqs/own.py:run repeats nothing: remove it from tests/check_loops.py"
    ]
