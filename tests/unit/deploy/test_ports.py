"""A free port is given to one caller only, though nobody has bound it yet."""

import subprocess
import sys

from deploy.cluster.ports import free_ports
from tests.sdk.toolchains import ROOT

COUNT = 600
"""Two random choices of this many ports would share about fifteen."""


def test_no_port_is_given_twice_in_one_process_or_in_two():
    first, second = (free_ports(["127.0.0.1"], COUNT) for _ in range(2))
    code = f"from deploy.cluster.ports import free_ports; print(*free_ports(['127.0.0.1'], {COUNT}))"
    third = map(int, subprocess.check_output([sys.executable, "-c", code], cwd=ROOT).split())

    assert len({*first, *second, *third}) == 3 * COUNT
