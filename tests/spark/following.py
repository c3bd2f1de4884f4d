"""The rules on a journal's messages, without the tables of a whole audit."""

from spark_jobs.checks.evidence import Evidence
from spark_jobs.checks.judging import judge_steps
from spark_jobs.common.staging import union_all
from spark_jobs.journal.reader import read_journal
from spark_jobs.journal.set_backs import correct_steps
from spark_jobs.journal.tables import STORED, select_steps


def follow(spark, folder, skew_ms=0, stored=None, **known):
    """`folder` holds the directory `journal`."""
    journal = read_journal(spark, [str(folder / "journal")], str(folder / "stage"))
    steps = correct_steps(select_steps(journal.events), journal.set_backs).selectExpr("*", "true AS is_new")
    if stored is not None:
        steps = union_all(steps, stored.selectExpr("address", "uid", "md5", f"'{STORED}' AS event"))
    evidence = Evidence(skew_ms=skew_ms, has_store=stored is not None, **known)
    return judge_steps(steps, evidence, str(folder / "stage"), lambda _: [])


def list_findings(judged):
    """The address and kind of each."""
    return sorted((row.address, row.kind) for row in judged.select_findings().collect())
