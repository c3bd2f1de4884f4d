"""Writes what `spark-submit` needs to run the audits on machines that lack CQS, and prints the line to run."""

import argparse
import shlex
import sys
import zipfile
from collections.abc import Sequence
from pathlib import Path

from spark_jobs.common.failures import report_failure
from spark_jobs.common.workers import NEEDED, NEEDED_BY_REPLAY, write_archive

_LAUNCHER = "import sys\n\nfrom spark_jobs.cli import main\n\nsys.exit(main(sys.argv[1:]))\n"
FLOORS = {"pyarrow": ">=27"}
_PACKAGES = (*NEEDED, *NEEDED_BY_REPLAY)


def main(given: Sequence[str], prog: str) -> int:
    """Runs the command; returns its exit code."""
    parser = argparse.ArgumentParser(prog=prog, description=__doc__)
    parser.add_argument("folder", type=Path, metavar="FOLDER", help="folder to write to; created if missing")
    folder = parser.parse_args(given).folder
    archive, launcher, needs = folder / "cqs_audit.zip", folder / "cqs_audit.py", folder / "requirements.txt"
    try:
        if foreign := _find_foreign(archive, launcher, needs):
            return report_failure(f"{foreign} exists, and is not part of a bundle: name another folder.")
        folder.mkdir(parents=True, exist_ok=True)
        write_archive(archive)
        launcher.write_text(_LAUNCHER)
        needs.write_text("".join(f"{name}{FLOORS.get(name, '')}\n" for name in _PACKAGES))
    except OSError as error:
        return report_failure(f"{error.filename or folder} can't be written: {error.strerror}.")
    sys.stderr.write(
        f"audit: each machine needs Python 3.14 or newer with `pip install -r {shlex.quote(str(needs))}`.\n"
        "audit: to read a journal_url at s3://, they also need obstore and the AWS_* variables.\n"
        "audit: after this line, put batch, stream or replay and its arguments:\n"
    )
    sys.stdout.write(shlex.join(["spark-submit", "--py-files", str(archive), str(launcher)]) + "\n")
    return 0


def _find_foreign(archive: Path, launcher: Path, needs: Path) -> Path | None:
    """Returns one of the files, if it exists and no version of this command wrote it."""
    if launcher.exists() and launcher.read_text(errors="replace") != _LAUNCHER:
        return launcher
    if archive.exists() and not (launcher.exists() and zipfile.is_zipfile(archive)):
        return archive
    lines = needs.read_text(errors="replace").split() if needs.exists() else []
    listed = {line.partition(">=")[0] if line.startswith(tuple(FLOORS)) else line for line in lines}
    return needs if listed and not (launcher.exists() and listed <= set(_PACKAGES)) else None
