"""The program of a handler's process; see `cqs.trigger.runtime`."""

import sys

from cqs.trigger.runtime import main

if __name__ == "__main__":
    main(*sys.argv[1:])
