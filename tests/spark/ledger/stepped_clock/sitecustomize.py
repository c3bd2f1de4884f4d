"""Shifts the wall clock of each Python process that has this folder on its path, by the seconds in the file that
CLOCK_OFFSET_FILE names. libfaketime would do that too, but makes `time.sleep` fail."""

import os
import time
from pathlib import Path

_FILE, _read_ns = Path(os.environ["CLOCK_OFFSET_FILE"]), time.time_ns
time.time_ns = lambda: _read_ns() + int(_FILE.read_bytes()) * 10**9
time.time = lambda: time.time_ns() / 1e9
