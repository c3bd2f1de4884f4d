"""A wheel that is built from the source distribution brings the manual and the files for deployment."""

import os
import re
import subprocess
import sys
import zipfile
from fnmatch import fnmatch

import pytest

from tests.integration.process import ROOT
from tests.support import wheel
from tests.unit.sources import sources

pytestmark = pytest.mark.slow

ONLY_IN_THE_REPOSITORY = ("docs/images/*.png", "benchmarks/results/*.json")
SHIPPED_BYTES_MAX = 400_000
"""Compressed. One screenshot takes over 100,000."""
NAMED_PATH = r"(?<![\w/])(?:docs|deploy)/[\w/-]+\.\w+"


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    folder = tmp_path_factory.mktemp("built")
    subprocess.run(["tar", "-xf", wheel.build(ROOT, "sdist", folder)], cwd=folder, check=True)
    (source,) = folder.glob("cqs_server-*/")
    return wheel.build(source, "wheel", folder)


@pytest.fixture(scope="module")
def unpacked(built, tmp_path_factory):
    packages = wheel.install(built, built.parent / "venv")
    subprocess.run([sys.executable, "-m", "compileall", "-q", packages / "cqs/shipped"], check=True)  # as pip does
    folder = tmp_path_factory.mktemp("unpacked")
    subprocess.run([built.parent / "venv/bin/cqs", "unpack", "."], cwd=folder, env={}, check=True)
    return folder


def read_files(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_the_wheel_and_the_checkout_write_the_same_files_as_the_repository_has(unpacked, tmp_path):
    subprocess.run([sys.executable, "-m", "cqs", "unpack", tmp_path], cwd=ROOT, check=True)
    files = read_files(unpacked)

    assert files.keys() == read_files(tmp_path).keys()
    assert [name for name, content in files.items() if content != (ROOT / name).read_bytes()] == []


def test_all_of_deploy_is_shipped_but_the_harnesses(unpacked):
    patterns = "*.cfg", "*.json", "*.service", "*.timer", "*.tpl", "*.y*ml", "Dockerfile", "README.md"
    wanted = {str(path.relative_to(ROOT)) for pattern in patterns for path in (ROOT / "deploy").rglob(pattern)}
    files = read_files(unpacked)

    assert {name for name in wanted - files.keys() if not name.startswith("deploy/cluster/")} == set()
    assert [name for name in files if re.fullmatch(r"(deploy|docs)/.*\.py", name)] == ["deploy/compose/entrypoint.py"]


def test_the_shipped_files_are_small(built):
    with zipfile.ZipFile(built) as archive:
        size = sum(one.compress_size for one in archive.infolist() if one.filename.startswith("cqs/shipped/"))

    assert 0 < size < SHIPPED_BYTES_MAX


def test_every_path_that_the_source_the_guides_or_a_deployed_file_names_is_written(unpacked):
    texts = [source.text for source in sources("cqs", "admin", "spark_jobs")]
    texts += [path.read_text() for path in (ROOT / "admin").rglob("*.html")]
    texts += [
        content.decode() for part in ("deploy", "docs/guides") for content in read_files(unpacked / part).values()
    ]
    named = {path for text in texts for path in re.findall(NAMED_PATH, text)}

    assert {"docs/guides/alerts.md", "docs/guides/pair.md", "deploy/systemd/cqs.service"} <= named
    assert [path for path in sorted(named) if not (unpacked / path).exists()] == []


def test_every_relative_link_leads_to_a_written_file_or_is_a_known_exception(unpacked):
    targets = {
        os.path.relpath(page.parent / link, unpacked)
        for page in unpacked.rglob("*.md")
        for link in re.findall(r"\]\((?!\w+:)([^)#\s]+)", page.read_text())
    }
    missing = {target for target in targets if not (unpacked / target).exists()}

    assert "deploy/prometheus/alerts.yml" in targets
    assert {name for name in missing if not any(fnmatch(name, one) for one in ONLY_IN_THE_REPOSITORY)} == set()
