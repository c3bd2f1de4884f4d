"""`python -m tests.drills.unleased` is the `cqs` command with a planted bug: an active server's lease never lapses."""

import runpy

from cqs.store.postgres.election import PostgresElection

if __name__ == "__main__":
    assert isinstance(PostgresElection._is_leased, property)
    PostgresElection._is_leased = True
    runpy.run_module("cqs", run_name="__main__")
