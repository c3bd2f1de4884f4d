"""The check of a release that its published figures are of the code that it ships: `python -m tests.check_figures`.

Between releases the figures are older than the code, so no tier of the tests runs this. It needs the full git history.
"""

import subprocess
import sys
from pathlib import Path

import cqs
from benchmarks import results
from tests.drills import report
from tests.soak import plot

ROOT = Path(__file__).parents[1]


def list_stale_benchmarks(root: Path, version: str) -> list[str]:
    """Returns a line for each published results file that is not of this version and this history."""
    paths = (Path("benchmarks/results", f"{name}.json") for name in results.PUBLISHED)
    faults = {path: fault for path in paths if (fault := _judge(root, path, version))}
    return [f'{path} {fault}: run `make bench-page BENCH="--only {path.stem}"`' for path, fault in faults.items()]


def _judge(root: Path, path: Path, version: str) -> str:
    """Returns what is wrong with the file, or ""."""
    if not (root / path).exists():
        return "is missing"
    machine = results.read_machine(root / path)
    if machine.get("version") != version:
        return f"is of version {machine.get('version', 'unknown')}, not {version}"
    commit = machine.get("commit", "").removeprefix("commit ")
    if not commit:
        return "names no commit"
    if commit.endswith(results.DIRTY):
        return "is of code that was not committed"
    asked = ["git", "merge-base", "--is-ancestor", commit, "HEAD"]
    if subprocess.run(asked, cwd=root, capture_output=True, check=False).returncode:
        return f"is of the commit {commit}, which is not an ancestor of HEAD"
    return ""


if __name__ == "__main__":
    sys.exit("\n".join([*list_stale_benchmarks(ROOT, cqs.__version__), *report.list_stale(), *plot.list_stale()]) or 0)
