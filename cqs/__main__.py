"""`python -m cqs` is the `cqs` command. It imports nothing before it handles Ctrl-C."""

import sys


def main() -> None:
    """The console script."""
    try:
        from cqs.util.interrupt import loading

        with loading():
            from cqs import cli
        cli.main()
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
