"""`cqs unpack`: writes the manual, the examples and the files for deployment to a folder.

pyproject.toml lists them. The wheel has them in cqs/shipped/, and a checkout has them in their own places.
"""

import filecmp
import os
import tomllib
from collections import Counter
from collections.abc import Iterator
from fnmatch import fnmatch
from pathlib import Path

import click

import cqs
from cqs.errors import CqsError
from cqs.util.plural import counted
from cqs.util.terminal import escape_text

_PACKAGE = Path(cqs.__file__).parent
_SHIPPED = "shipped"
_GENERATED_FOLDERS = ("__pycache__", "node_modules", "target", ".*")
_NAMED_MAX = 10


@click.command()
@click.argument("folder")
@click.option("--replace", is_flag=True, help="Replace files that differ from the files of this version.")
def command(folder: str, replace: bool) -> None:
    """Write the manual (docs/), the examples (examples/) and the deployment files (deploy/) to FOLDER.

    deploy/ contains the alert rules, the Prometheus configuration, the dashboard, the Helm chart, and the files for
    systemd, HAProxy and Docker. The manual's screenshots and the raw benchmark results are only in the repository.

    FOLDER is created if it is missing, and other files in it are left alone. If FOLDER has a different version of one
    of the files, nothing is written unless you give --replace.
    """
    if folder in ("", "-"):
        raise click.BadParameter("name a folder, such as . for the current one", param_hint="FOLDER")
    root, sources = Path(folder), _find_sources()
    for name in sources:
        _check_place(root, name)
    missing = [name for name in sources if not os.path.lexists(root / name)]
    changed = [name for name in sources if name not in missing and not _is_same(sources[name], root / name)]
    if changed and not replace:
        names = ", ".join(map(str, changed[:_NAMED_MAX])) + (", ..." if len(changed) > _NAMED_MAX else "")
        raise CqsError(
            f"{counted(len(changed), 'file differs', 'files differ')} in {root} from this version's: {names}. "
            "Nothing was written; name another folder, or add --replace."
        )
    for name in changed:
        _write(root / name, sources[name].read_bytes())
        click.echo(f"replaced {name}")
    for name in missing:
        _write(root / name, sources[name].read_bytes())
    for place, count in Counter(Path(*name.parent.parts[:2]) for name in missing).items():
        click.echo(escape_text(f"wrote {counted(count, 'file')} to {root / place}"))
    if kept := len(sources) - len(missing) - len(changed):
        click.echo(f"{counted(kept, 'file was', 'files were')} up to date")
    click.echo(escape_text(f"The manual of CQS {cqs.__version__} begins at {root / 'docs/index.md'}"))


def _find_sources() -> dict[Path, Path]:
    """Returns each file to copy, by its path in the repository."""
    if (root := _PACKAGE / _SHIPPED).is_dir():
        files = list(_walk(root))
    elif (_PACKAGE.parent / "pyproject.toml").is_file():
        files = list(_list_checkout(root := _PACKAGE.parent))
    else:
        raise CqsError(f"this installation lacks {root}; install the wheel again")
    return {file.relative_to(root): file for file in sorted(files)}


def _list_checkout(root: Path) -> Iterator[Path]:
    """Yields the files that a wheel of this checkout would ship."""
    build = tomllib.loads((root / "pyproject.toml").read_text("utf-8"))["tool"]["hatch"]["build"]
    wheel = build["targets"]["wheel"]
    folders = {folder for folder, place in wheel["sources"].items() if _SHIPPED in Path(place).parts}
    for name in [*wheel["force-include"], *(one for one in build["only-include"] if Path(one).parts[0] in folders)]:
        for file in _walk(root / name) if (root / name).is_dir() else [root / name]:
            if not any(fnmatch(f"/{file.relative_to(root)}", pattern) for pattern in wheel["exclude"]):
                yield file


def _walk(root: Path) -> Iterator[Path]:
    for parent, folders, files in os.walk(root):
        folders[:] = [one for one in folders if not any(fnmatch(one, pattern) for pattern in _GENERATED_FOLDERS)]
        yield from (Path(parent, file) for file in files)


def _check_place(root: Path, name: Path) -> None:
    """Raises CqsError if something that --replace does not remove is in the way of a file, or a link could lead it out
    of `root`."""
    path = root / name
    if link := next((root / one for one in name.parents[:-1] if (root / one).is_symlink()), None):
        raise CqsError(f"{link} is a link, where a folder belongs. Nothing was written; name another folder.")
    if path.is_dir():
        raise CqsError(f"{path} is a folder, where a file belongs. Nothing was written; name another folder.")
    nearest = next(parent for parent in path.parents if os.path.lexists(parent))
    if not nearest.is_dir():
        raise CqsError(f"{nearest} is not a folder. Nothing was written; name another folder.")


def _is_same(source: Path, path: Path) -> bool:
    return path.is_file() and filecmp.cmp(source, path, shallow=False)


def _write(path: Path, content: bytes) -> None:
    """Replaces a link itself, and not the file that it leads to."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    with path.open("xb") as file:
        file.write(content)
