"""The store, the schema and the doctor on the oldest Cassandra that is supported. `make test` runs on 5.0."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sdk.toolchains import ROOT, java_11_folder
from tests.support.needs import absent, needs

pytestmark = [needs("java", "mvn"), pytest.mark.extended, pytest.mark.timeout(1_800)]


def test_the_contracts_hold_on_cassandra_4_1(tmp_path: Path) -> None:
    if shutil.which("micromamba") is None:
        absent("needs micromamba", "install it from https://mamba.readthedocs.io")
    environment = os.environ | {"RING_CASSANDRA_VERSION": "4.1.10"}
    fetch = [sys.executable, "-c", "from deploy.cluster import jars; jars.fetch()"]
    subprocess.run(fetch, cwd=ROOT, env=environment, check=True)  # Maven keeps the system's Java and certificates.
    environment["PATH"] = f"{java_11_folder() / 'lib/jvm/bin'}{os.pathsep}{os.environ['PATH']}"
    options = ["-p", "no:cacheprovider", "--tb=short", f"--basetemp={tmp_path}/run"]

    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, "tests/contract/cassandra"], cwd=ROOT, env=environment, check=False
    )

    assert done.returncode == 0
