"""`python -m tests [--all] [arguments of pytest]`: the tests of `make test`, or with `--all` those of `make test-all`,
which get a random seed. tests/conftest.py describes the tiers and how tests are spread over processes."""

from __future__ import annotations

import os
import secrets
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NoReturn

from deploy.cluster import jars
from tests.needs import missing_programs
from tests.parts import PARTS
from tests.sdk.toolchains import NotFetched, java_class_path

_PYTEST = [sys.executable, "-m", "pytest", "--dist", "loadgroup", "--durations=25"]
_ORDINARY = ["-m", "not extended"]
_AFTER_SPARK = ["tests/consumer", "tests/contract/postgres", "tests/crash"]
"""They mostly wait, need no Cassandra, and take about as long as the others go on after Spark's."""


def main(arguments: list[str]) -> NoReturn:
    """Runs pytest, with more processes than two cores need: many tests mostly wait for a server."""
    os.chdir(Path(__file__).parents[1])
    if not arguments:
        _run_spark_beside_the_rest()
    if arguments == ["--all"]:
        _run_each_part()
    is_all = arguments[:1] == ["--all"]
    if is_all:
        seed = secrets.randbelow(10**9)
        print(f"seed {seed}; to repeat a test: pytest --seed={seed} TEST", flush=True)
        arguments = ["-n", "4", f"--seed={seed}", *arguments[1:]]
    else:
        arguments = ["-n", "3", *_ORDINARY, *arguments]
    _fetch_jars(is_all)
    os.execv(sys.executable, [*_PYTEST, *arguments])


def _run_spark_beside_the_rest() -> NoReturn:
    """Spark's tests get a process that runs nothing else; when it ends, another takes its place with `_AFTER_SPARK`.
    The output of these two is shown last."""
    _fetch_jars(is_all=False)
    ignored = [f"--ignore={folder}" for folder in (*_AFTER_SPARK, "tests/spark")]
    with tempfile.TemporaryFile("w+") as output:
        with subprocess.Popen([*_PYTEST, *_ORDINARY, "-n", "3", *ignored]) as rest:
            codes = [
                subprocess.call([*_PYTEST, *_ORDINARY, *folders], stdout=output, stderr=output)
                for folders in (["tests/spark"], _AFTER_SPARK)
            ]
        print("The tests of Spark, and those after them:", flush=True)
        output.seek(0)
        print(output.read(), end="", flush=True)
    names = ("those before Spark's", "those of Spark", "those after Spark's")
    failed = [name for name, one in zip(names, (rest.returncode, *codes), strict=True) if one]
    sys.exit(f"Tests failed, among {' and '.join(failed)}" if failed else 0)


def _run_each_part() -> NoReturn:
    """Runs the parts one after another, since some need the machine to themselves. A failure stops no later part."""
    failed = []
    for part in PARTS:
        print(f"make test-all PART={part}", flush=True)
        if subprocess.call([sys.executable, "-m", "tests", "--all", f"--part={part}"]):
            failed.append(part)
    sys.exit(f"These parts failed: {', '.join(failed)}" if failed else 0)


def _fetch_jars(is_all: bool) -> None:
    """Downloads before the tests start, since Maven's local repository is not safe for concurrent use. After a failure,
    only the tests that need these jars fail."""
    if missing_programs(("java", "mvn")):
        return
    try:
        jars.fetch()
        if is_all:
            java_class_path()
    except (jars.CassandraFailed, NotFetched) as error:
        print(error, file=sys.stderr)


if __name__ == "__main__":
    main(sys.argv[1:])
