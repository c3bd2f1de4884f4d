"""The names that `spark_jobs.journal.reader` had in version 0.1.0."""

from spark_jobs.journal.reader import Journal, parse_lines, read_journal, select_events, summarize_files

__all__ = ["Journal", "events_in", "parsed", "read_journal", "refuse_unknown_versions", "summaries_of"]

events_in = select_events
parsed = parse_lines
refuse_unknown_versions = summarize_files
summaries_of = summarize_files
