"""Which Java Cassandra can run on. It installs a security manager, which Java 18 to 23 allow only by an option
(`services/jvm.options`), and Java 24 and later not at all; it is tested on 17 and 21."""

from __future__ import annotations

import re
import subprocess

from deploy.cluster.jars import IS_VERSION_4, SERVICES

_RUNS, _TESTED = (range(11, 12), "11") if IS_VERSION_4 else (range(17, 24), "17 or 21")


def read_options() -> list[str]:
    """The options of every JVM. Java 11 would take `allow` for the name of a security manager's class."""
    options = (SERVICES / "jvm.options").read_text().split()
    return [one for one in options if not (IS_VERSION_4 and one.startswith("-Djava.security.manager"))]


def advice() -> str:
    """Returns a sentence if the `java` on the PATH is too old or too new for Cassandra, otherwise nothing."""
    try:
        told = subprocess.run(["java", "-version"], capture_output=True, text=True, check=False).stderr
    except OSError:
        return ""
    found = re.search(r'version "(?:1\.)?(\d+)', told)
    if found is None or int(found[1]) in _RUNS:
        return ""
    return f"Cassandra needs Java {_TESTED}, and `java` is Java {found[1]}. "
