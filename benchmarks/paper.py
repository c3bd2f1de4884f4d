"""The table of the CQS paper, as `cqs audit replay --workload cqs-table` measures it on a cluster on this machine: 10
queues, each with 2 senders and 2 receivers, 45 ms of work a message, and goals of 10 to 1,000 messages a queue and
second. The paper's figures are in brackets."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks import cluster_audit, table
from benchmarks.running import stop_on_signals
from spark_jobs.report.paper_table import HEAD


def main() -> int:
    """Stores the table if the audit has proven the run. Returns the audit's exit code."""
    parser = table.build_parser("paper", __doc__)
    parser.add_argument("--messages", default="3000", help="of each row (default: 3000); 0 = one minute's")
    words = ["--workload", "cqs-table", "--messages", parser.parse_args().messages]
    with TemporaryDirectory() as output:
        if code := cluster_audit.main([*words, "--output", output]):
            return code
        rows = json.loads(Path(output, "report.json").read_text())["performance"]["paper_table"]
    table.save(parser, [dict(zip(HEAD, row, strict=True)) for row in rows])
    return 0


if __name__ == "__main__":
    stop_on_signals()
    sys.exit(main())
