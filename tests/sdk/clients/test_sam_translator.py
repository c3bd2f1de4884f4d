"""A SAM template declares the same as what SAM's own translator makes of it, whichever conditions hold. The translator
runs offline."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from cqs.config import load
from cqs.config.cloudformation.mappings import read_mappings
from cqs.config.cloudformation.template import Stack, Template
from tests.sdk import toolchains
from tests.unit.config.sample_templates import TEMPLATES, summarize

pytestmark = pytest.mark.extended


def translate(source, path):
    environ = {
        "PYTHONPATH": str(toolchains.sam_translator_folder()),
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    text = json.dumps(Template(source.read_text(), Stack()).root.written)
    command = [sys.executable, Path(__file__).with_name("templates") / "transform.py"]
    done = subprocess.run(command, env=environ, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    path.write_text(done.stdout)
    return path


def read_declared(path, parameters):
    given = ",".join(f"{name}={value}" for name, value in parameters.items())
    return summarize(load({"template_parameters": given, "auth": "enforced"}, {}, str(path)))


def read_calls(path, parameters):
    found = read_mappings(path, Stack(parameters))
    return {one.logical_id: replace(one, function=replace(one.function, code_directory=None)) for one in found}


def test_the_translator_implies_the_same_resources(tmp_path):
    source = TEMPLATES / "sam.yaml"
    translated = translate(source, tmp_path / "translated.json")

    for stage in ("dev", "prod"):
        assert read_declared(source, {"Stage": stage}) == read_declared(translated, {"Stage": stage})


def test_the_translator_implies_the_same_under_all_conditions(tmp_path):
    source = TEMPLATES / "sam-conditions.yaml"
    translated = translate(source, tmp_path / "translated.json")

    for parameters in ({"A": a, "B": b} for a in ("on", "off") for b in ("on", "off")):
        assert read_declared(source, parameters) == read_declared(translated, parameters)
        assert read_calls(source, parameters) == read_calls(translated, parameters)
