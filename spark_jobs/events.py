"""Re-exports parts of `spark_jobs.journal.reader` under the names that earlier releases gave them."""

from spark_jobs.journal.reader import Journal, read_journal
from spark_jobs.journal.reader import select_events as events_in

__all__ = ["Journal", "events_in", "read_journal"]
