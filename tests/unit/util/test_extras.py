"""The command that an error gives for a missing extra."""

import shlex
import sys
import tomllib

import pytest
from packaging.requirements import Requirement

from cqs.util.extras import format_install_command
from tests.unit.sources import ROOT


@pytest.mark.parametrize("extra", ["aws", "cassandra", "otel", "postgres", "redis", "s3", "spark"])
def test_it_installs_the_extras_packages_into_this_python(extra):
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"][extra]

    words = shlex.split(format_install_command(extra))

    assert sys.executable in words[: -len(declared)]
    assert set(map(Requirement, words[-len(declared) :])) == set(map(Requirement, declared))
