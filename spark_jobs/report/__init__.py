"""The HTML report of an audit. The names below are those of version 0.1.0."""

from spark_jobs.report.page import PAGE, remove_report, write_report
from spark_jobs.report.times import SPANS_DRAWN_MAX, fill_empty_spans, format_time

__all__ = ["PAGE", "SPANS_DRAWN_MAX", "forget_report", "moment_text", "without_holes", "write_report"]

forget_report = remove_report
moment_text = format_time
without_holes = fill_empty_spans
