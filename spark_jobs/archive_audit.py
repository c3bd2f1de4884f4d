"""The batch audit of a `journal_url`: audits copies of the files that can matter (`spark_jobs.journal.recent`)."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace

from pyspark.sql import DataFrame, SparkSession

from spark_jobs.audit import Audit, Rules, audit
from spark_jobs.common import files
from spark_jobs.common.errors import JobError, NoJournal
from spark_jobs.common.session import settings_for
from spark_jobs.journal.archive import INCOMING, connect, copy_files, is_archive
from spark_jobs.journal.integrity import GapKind
from spark_jobs.journal.pruning import EVERYTHING
from spark_jobs.journal.recent import RECENT_MS, await_uploads, find_oldest_ms, list_keys
from spark_jobs.stores.live import now_ms


def audit_archives(
    spark: SparkSession, folders: Sequence[str], output: str, rules: Rules, stored: DataFrame | None = None
) -> Audit:
    """Like `audit`, for folders of which some are archives. The caller removes the output's folder INCOMING. Raises
    JobError."""
    urls = list(filter(is_archive, folders))
    archives, plain = list(map(connect, urls)), [folder for folder in folders if folder not in urls]
    copies = f"{output}/{INCOMING}/journal"

    def copy_and_audit(rules: Rules) -> Audit:
        reach = rules.window.reach if rules.window else EVERYTHING
        for url, archive in zip(urls, archives, strict=True):
            if not (keys := list_keys(archive, reach, now_ms())):
                raise NoJournal(f"No journal files of the audited time in {url}: is it the servers' journal_url?")
            copy_files(archive, keys, copies)
        for name, value in settings_for([copies, *plain]).items():
            if spark.conf.isModifiable(name):
                spark.conf.set(name, value)
        return audit(spark, [copies, *plain], output, replace(rules, is_excerpt=reach.from_ms > 0), stored)

    try:
        files.remove(copies)
        if window := rules.window:
            for archive in archives:
                if now_ms() < window.needed_ms + window.skew_ms + RECENT_MS:
                    await_uploads(archive, window.needed_ms + window.skew_ms)
            oldest_ms = min(find_oldest_ms(archive, max(0, window.since_ms - window.skew_ms)) for archive in archives)
            if not plain and (from_ms := oldest_ms - window.skew_ms) > window.reach.from_ms:
                shorter = replace(window, reach=replace(window.reach, from_ms=from_ms))
                found = copy_and_audit(replace(rules, window=shorter, gone_before_ms=from_ms))
                if not _needs_older_files(found):
                    return found
                sys.stderr.write("audit: older files are read too, since the recent ones refer to them\n")
        return copy_and_audit(rules)
    except ConnectionError:
        raise  # Spark's JVM is gone.
    except OSError as error:
        raise JobError(f"{', '.join(urls)} can't be copied to {output}: {error}.") from error


def _needs_older_files(found: Audit) -> bool:
    """Whether an old message has come back, or a server after a long pause."""
    return found.totals.too_old > 0 or any(gap.kind is GapKind.NO_PREDECESSOR for gap in found.integrity.gaps)
