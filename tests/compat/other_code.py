"""Runs Python with the code of another source tree."""

import os
import sys

from tests.support import launcher


def run(source, directory, settings, *arguments):
    """Runs Python with that code; returns its errors if it fails, otherwise ""."""
    given = {f"CQS_{name.upper()}": str(value) for name, value in settings.items()}
    given |= {"CQS_DATA_DIR": str(directory / "data"), "CQS_PORT": "0", "PYTHONPATH": str(source)}
    command = [sys.executable, *arguments]
    done = launcher.run(command, cwd=source, env=os.environ | given, capture_output=True, text=True, timeout=60)
    return done.stderr if done.returncode else ""
