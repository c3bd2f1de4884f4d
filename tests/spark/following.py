"""The rows of a journal's messages and their findings, without the tables of a whole audit."""

from spark_jobs.checks.findings import apply_rules
from spark_jobs.checks.loss import Evidence, list_loss_rules, with_absence
from spark_jobs.checks.messages import build_messages, summarize_queues
from spark_jobs.common.staging import materialize, union_all
from spark_jobs.journal.reader import read_journal
from spark_jobs.journal.tables import STORED, select_steps


def follow(spark, folder, skew_ms=0, stored=None):
    """`folder` holds the directory `journal`."""
    steps = select_steps(read_journal(spark, [str(folder / "journal")], str(folder / "stage")).events)
    queues = summarize_queues(steps, "true", None)
    if stored is not None:
        steps = union_all(steps, stored.selectExpr("address", "uid", "md5", f"'{STORED}' AS event"))
    return materialize(build_messages(steps, queues, skew_ms), str(folder / f"messages-{skew_ms}"))


def find_losses(messages, began_ms=0, **known):
    """The kind of finding by address."""
    evidence = Evidence(began_ms, [], **known)
    found = apply_rules(with_absence(messages, evidence), list_loss_rules(evidence))
    return sorted((row.address, row.kind) for row in found.collect())
