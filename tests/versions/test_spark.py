"""The audits on older versions of Spark and pyarrow. `make test` runs on the newest."""

import os
import subprocess
import sys

import pytest

from tests.sdk.toolchains import ROOT, run
from tests.support.needs import absent, needs
from tests.versions.environments import find_floor

pytestmark = [needs("java"), pytest.mark.extended, pytest.mark.timeout(1_800)]
SELECTION = (
    "tests/spark/checks/test_golden.py",
    "tests/spark/stream/test_census.py",
    "tests/spark/stream/test_stored_checkpoints.py",
    "tests/spark/test_frames.py",
    "tests/spark/test_proof.py::test_faults_of_a_workload_file_are_accounted_for_one_by_one",
)


@pytest.mark.parametrize(("version", "arrow"), [("3.5", find_floor("pyarrow")), ("3.5", "14.0.1"), ("4.0", "")])
def test_batch_stream_and_replay_pass(version, arrow, tmp_path):
    """Databricks 15.4 has pyarrow 14.0.1."""
    if arrow and sys.version_info >= (3, 12):
        absent("needs Python 3.11, for which the lowest versions have wheels", "make PYTHON=python3.11, in a new clone")
    pins = [f"pyarrow=={arrow}", f"pandas=={find_floor('pandas')}", "numpy==1.23.5"] if arrow else []
    run([sys.executable, "-m", "pip", "install", "--target", "spark", f"pyspark=={version}.*", *pins], tmp_path)
    environment = os.environ | {"PYTHONPATH": str(tmp_path / "spark")}
    show = "import pyarrow, pyspark; print(pyspark.__version__, pyarrow.__version__)"
    found = subprocess.check_output([sys.executable, "-c", show], env=environment, text=True).split()
    # Older versions use what Python and pandas have deprecated since.
    options = ["-p", "no:cacheprovider", "--tb=short", "-W", "ignore::DeprecationWarning", f"--basetemp={tmp_path}/run"]

    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, *SELECTION], cwd=ROOT, env=environment, check=False
    )

    assert (found[0].startswith(version), found[1].startswith(arrow), done.returncode) == (True, True, 0)
