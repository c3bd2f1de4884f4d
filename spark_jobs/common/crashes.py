"""Python ends with 1 after an exception, which is the code of the verdict "violated". Imports nothing that may fail."""

from __future__ import annotations

import sys
from types import TracebackType


def exit_on_crash() -> None:
    """From now on an exception that nothing catches ends this process with 2, after its traceback."""

    def end(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
        sys.__excepthook__(kind, error, trace)
        if isinstance(error, Exception):
            sys.stderr.write("audit: it has crashed, and nothing is proven; please report the traceback\n")
            sys.exit(2)

    sys.excepthook = end
