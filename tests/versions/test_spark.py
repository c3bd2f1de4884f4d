"""The audits on older versions of Spark. `make test` runs on the newest."""

import os
import subprocess
import sys

import pytest

from tests.sdk.toolchains import ROOT, run
from tests.support.needs import needs

pytestmark = [needs("java"), pytest.mark.extended, pytest.mark.timeout(1_800)]
SELECTION = (
    "tests/spark/checks/test_golden.py",
    "tests/spark/stream/test_stored_checkpoints.py",
    "tests/spark/test_proof.py::test_faults_of_a_workload_file_are_accounted_for_one_by_one",
)


@pytest.mark.parametrize("version", ["3.5", "4.0"])
def test_batch_stream_and_replay_pass(version, tmp_path):
    run([sys.executable, "-m", "pip", "install", "--target", "spark", f"pyspark=={version}.*"], tmp_path)
    environment = os.environ | {"PYTHONPATH": str(tmp_path / "spark")}
    found = subprocess.check_output(
        [sys.executable, "-c", "import pyspark; print(pyspark.__version__)"], env=environment
    )
    # Older versions use what Python and pandas have deprecated since.
    options = ["-p", "no:cacheprovider", "--tb=short", "-W", "ignore::DeprecationWarning", f"--basetemp={tmp_path}/run"]

    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, *SELECTION], cwd=ROOT, env=environment, check=False
    )

    assert (found.decode().startswith(version), done.returncode) == (True, 0)
