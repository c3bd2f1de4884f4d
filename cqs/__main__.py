"""`python -m cqs` is the `cqs` command. It imports nothing before it handles Ctrl-C."""

import sys


def main() -> None:
    """Runs the `cqs` command; the console script calls it."""
    if sys.platform == "win32":
        sys.exit("cqs: Windows is not supported natively; run CQS in WSL or Docker")
    try:
        from cqs.util.init_process import leave_process_1
        from cqs.util.interrupt import loading

        leave_process_1()
        with loading():
            from cqs import cli
        cli.main()
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    import os

    # `python -m` puts the working directory first, where a project's queue.py would hide the standard library's.
    if not sys.flags.safe_path and sys.path[0] != os.path.dirname(os.path.dirname(__file__)):
        del sys.path[0]
    main()
