"""A soak shows growth and silence, and its load has the sizes that it claims."""

from benchmarks.shards import plot
from tests.drills.history import Call, History
from tests.drills.test_verdict import Story
from tests.soak.figures import Sample, build_panels, describe_growth, find_silences
from tests.soak.load import SoakLoad, SoakRun


def test_growth_compares_the_first_calm_with_the_last_and_not_with_the_faults():
    megabytes = [100] * 40 + [900] * 40 + [150] * 21
    samples = [Sample(10.0 * at, node_mb, 5, 70 * at, 0) for at, node_mb in enumerate(megabytes)]

    panels = build_panels(samples, History(calls=[Call("SendMessageBatch", 1, 1.5, True)]))

    lines = list(describe_growth(panels))
    assert "resident memory, MB, API node: early 100, late 150 (1.50 ×), highest 900" in lines
    assert "rows read from Cassandra per second, all nodes: early 7, late 7 (1.00 ×), highest 7" in lines
    assert ">900 s<" in plot.draw(panels, step_s=10, tick_s=300)


def test_a_queue_may_be_silent_only_while_it_has_no_consumers():
    history = Story().send(1, 2).receive(10, 1).receive(310, 2).history

    assert list(find_silences(history, [(0, 20), (300, 320)])) == []
    assert list(find_silences(history, [(0, 320)])) == ["q delivered nothing for 300 s"]


def test_sizes_reach_from_100_bytes_to_the_limit():
    run = SoakRun(SoakLoad(), list, seed=1)

    sizes = [len(run._wire("plain", "", range(1), 0)[0]["MessageBody"]) for _ in range(500)]

    assert (min(sizes), max(sizes)) == (100, 1_048_576)
