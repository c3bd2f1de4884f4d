"""Spark jobs that determine what became of every message, from the event journals of any number of nodes.

    workload ──► replay ──► server ──► journal ──► audit ──► report
                    │                     │          ▲
                    └── observations ─────┘          └── reconcile (the store itself)

    __main__, audit     the batch audit               journal/    reads and validates journals
    streaming, stream/  the streaming audit           checks/     loss, duplicates, order, FIFO, latency, verdict
    proof, replay/      load, then audit it           stores/     reads SQLite and Cassandra
    workload            what load to generate         report/     the HTML report
    cli, bundle         `cqs audit`                   common/     Spark set-up, arguments, errors
    frames              DataFrames for users

Both audits compact the journal into a table of events, and judge it with one job (`checks/judging.py`). They run
on one machine or, with `spark-submit`, on a cluster.
"""

import importlib.util
import os
import sys

from spark_jobs.common.crashes import exit_on_crash

_BEFORE_A_COMMAND = ["-m"]
"""`sys.argv` while `python -m` looks for the module that it will run."""

_IS_SCRIPT = os.path.basename(os.path.dirname(os.path.abspath(sys.argv[0] if sys.argv else "."))) == __name__

if sys.argv[:1] == _BEFORE_A_COMMAND or _IS_SCRIPT:
    exit_on_crash()
if sys.argv[:1] == _BEFORE_A_COMMAND and importlib.util.find_spec("pyspark") is None:
    from cqs.util.extras import format_install_command

    sys.stderr.write(f"audit: Spark is not installed: {format_install_command('spark')}\n")
    sys.exit(2)
