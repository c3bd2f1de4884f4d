"""The benchmark of 1, 2 and 4 nodes: its share of a core, its ratios, and that its load reaches every node."""

import os
import re
import signal
import subprocess
import sys
import time
from urllib.request import urlopen

import pytest

from benchmarks import scaling
from benchmarks.proc import read_cpu_s
from benchmarks.throttle import SLICE_S, Allowance, ProcessTree, throttled_tree
from deploy.cluster.ring import Ring


def test_busy_process_gets_its_share_however_late_it_is_stopped():
    allowance, used_s = Allowance(share=0.1), 0.0

    for _ in range(10_000):
        step_s = 0.017 if allowance.may_run else 0.0
        allowance.charge(0.017, step_s)
        used_s += step_s

    assert used_s == pytest.approx(17, abs=2 * SLICE_S)


def test_idle_process_saves_up_only_two_slices():
    allowance = Allowance(share=0.1)

    allowance.charge(3_600, 0)
    allowance.charge(0, 2.1 * SLICE_S)

    assert not allowance.may_run


def test_ratios_compare_windows_of_the_same_round():
    rates = {1: (100, 50, 10), 4: (300, 200, 50)}

    _, four = scaling.summarize({("hot", count): [{"messages/s": one} for one in own] for count, own in rates.items()})

    assert four == {"load": "hot", "nodes": 4, "÷ 1 node": 4.0, "range": "3.00 to 5.00", "messages/s": 200}


@pytest.mark.extended
@pytest.mark.needs("go", "java", "redis-server")
def test_every_node_is_asked_for_a_queue_with_several_shards():
    with Ring(tuning=scaling.TUNING) as ring, scaling.deployed(ring, 2) as deployment:
        figures = scaling.measure(deployment, "one queue with 4 shards", share=0.2, seconds=3)

        for node in deployment.nodes:
            with urlopen(f"{node.endpoint}/metrics", timeout=30) as answer:
                assert re.search(r'_count\{call="find_ready"\} [1-9]', answer.read().decode())
    assert figures["messages/s"] > 0


@pytest.mark.slow
def test_a_process_and_its_children_share_one_allowance():
    spin = "import os; os.fork(); os.fork(); print(flush=True); sum(range(10**9))"
    with subprocess.Popen([sys.executable, "-c", spin], stdout=subprocess.PIPE, start_new_session=True) as root:
        try:
            assert root.stdout.read(4) == b"\n" * 4
            tree = ProcessTree(root.pid)
            with throttled_tree(root.pid, 0.1):
                before_s = tree.read_cpu_s()
                time.sleep(2)
                used_s = tree.read_cpu_s() - before_s
        finally:
            os.killpg(root.pid, signal.SIGKILL)

    assert 0 < used_s < 0.6


def test_a_child_belongs_to_the_tree_from_its_start():
    late = "import os; input(); os.fork() and os.wait(); sum(range(10**6)); print(os.getpid(), flush=True); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", late], bufsize=0, start_new_session=True, **pipes) as root:
        try:
            tree = ProcessTree(root.pid)
            tree.read_cpu_s()
            root.stdin.write(b"\n")
            child = int(root.stdout.readline())
            both_s = read_cpu_s(root.pid) + read_cpu_s(child)

            assert tree.read_cpu_s() >= both_s
        finally:
            os.killpg(root.pid, signal.SIGKILL)
