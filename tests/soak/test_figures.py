"""A soak shows growth and silence, and its load has the sizes that it claims."""

from itertools import accumulate

import pytest

from benchmarks import chart
from tests.drills.history import Call, History
from tests.drills.made_up import Story
from tests.soak.figures import Sample, build_panels, describe_growth, find_growing_reads, find_silences
from tests.soak.load import SoakLoad, SoakRun


def test_growth_compares_the_first_calm_with_the_last_and_not_with_the_faults():
    megabytes = [100] * 40 + [900] * 40 + [150] * 21
    samples = [Sample(10.0 * at, node_mb, 5, 70 * at, at, 0) for at, node_mb in enumerate(megabytes)]

    panels = build_panels(samples, History(calls=[Call("SendMessageBatch", 1, 1.5, True)]))

    lines = list(describe_growth(panels))
    assert "resident memory, MB, API node: early 100, late 150 (1.50 ×), highest 900" in lines
    assert "read from Cassandra per second, rows: early 7, late 7 (1.00 ×), highest 7" in lines
    assert ">900 s<" in chart.draw_lines(panels, step_s=10, tick_s=300)


@pytest.mark.parametrize("name", ["rows", "reads"])
@pytest.mark.parametrize(
    ("rates", "is_growing"),
    [
        pytest.param([200] * 40 + [7_000] * 40 + [300] * 20, False, id="only during the faults"),
        pytest.param([200] * 95 + [7_000] * 2 + [200] * 3, False, id="a late burst"),
        pytest.param([200] * 75 + [800] * 25, True, id="ever since a fault"),
        pytest.param(range(200, 800, 6), True, id="steadily"),
        pytest.param([0] * 75 + [50] * 25, True, id="from none"),
    ],
)
def test_reads_must_return_to_their_first_rate(name, rates, is_growing):
    samples = [Sample(at, 1, 1, at, at, 0)._replace(**{name: total}) for at, total in enumerate(accumulate(rates))]

    assert [name in problem for problem in find_growing_reads(samples)] == [True] * is_growing


def test_a_queue_may_be_silent_only_while_it_has_no_consumers():
    history = Story().send(1, 2).receive(10, 1).receive(310, 2).history

    assert list(find_silences(history, [(0, 20), (300, 320)])) == []
    assert list(find_silences(history, [(0, 320)])) == ["q delivered nothing for 300 s"]


def test_sizes_reach_from_100_bytes_to_the_limit():
    run = SoakRun(SoakLoad(), list, seed=1)

    sizes = [len(run._wire("plain", "", range(1), 0)[0]["MessageBody"]) for _ in range(500)]

    assert (min(sizes), max(sizes)) == (100, 1_048_576)
