"""Two running servers on a manual clock, which record their runs and upload their files, and the audits of these."""

import json

import msgspec
from msgspec.structs import replace

from cqs.model.ids import ms_of
from cqs.telemetry.audit.runs import Run
from cqs.telemetry.audit.statement import Statement
from cqs.telemetry.journal.archive import open_archive
from cqs.telemetry.journal.options import JournalOptions
from spark_jobs.audit import Rules, audit
from spark_jobs.journal.coverage import ARCHIVE_DELAY_MS, Delays
from spark_jobs.stream.runner import Options, Stream
from tests.spark.golden import Golden
from tests.support.journal import JournalHere

FILE_AGE_MS = 30_000


class Running(Golden):
    """The files of the nodes in `cut_off` wait for their upload."""

    def __init__(self, spark, folder, monkeypatch, seed=1):
        self.spark, self.folder, self.output, self.url = spark, folder, folder / "out", str(folder / "archive")
        self.recorded, self.cut_off = {}, set()
        (folder / "archive").mkdir()
        super().__init__(folder / "own", seed)
        monkeypatch.setattr("spark_jobs.stream.runner.time", lambda: self.clock.now_ms() / 1_000)
        monkeypatch.setattr("spark_jobs.audit.now_ms", self.clock.now_ms)

    def open(self):
        self.journals = []
        for name in ("api-1", "api-2"):
            self.start(name)

    def start(self, name):
        journal = JournalHere(
            JournalOptions(self.folder / "own" / name, name, file_age_ms=FILE_AGE_MS), self.clock, self.rng
        )
        journal.run, self.recorded[name] = name, Run(id=name, node=name, began_ms=self.clock.now_ms())
        self.journals.append(journal)
        for one in self.journals:
            one.record_runs(list(self.recorded.values()))

    def crash(self, successor):
        """The last node dies with its open file. Returns a function that finds this file after all."""
        dead = self.journals.pop()
        self.upload()
        self.cut_off.add(dead.node)
        dead.finish()
        self.tick(1_000)
        self.recorded[dead.run] = replace(self.recorded[dead.run], ended_ms=self.clock.now_ms(), noted_ms=1)
        self.start(successor)
        return lambda: self.cut_off.remove(dead.node)

    def on(self, place, call, *arguments):
        """Makes the call on that node."""
        usual, self.journals = self.journals, [self.journals[place]]
        result = call(*arguments)
        self.journals = usual
        return result

    def record(self, queue, oldest=None):
        self.tick()
        self.journals[0].oldest(queue, ms_of(oldest.address) if oldest else self.clock.now_ms())

    def wait(self, seconds):
        for _ in range(seconds // 10):
            self.tick(10_000)
            for journal in self.journals:
                journal.beat()
            self.flush()
        self.upload()

    def upload(self):
        for path in sorted((self.folder / "own").glob("*/*.gz")):
            if path.parent.name not in self.cut_off:
                open_archive(self.url).put(path, self.clock.now_ms())
                path.unlink()

    def open_stream(self, **options):
        return Stream(self.spark, str(self.output), Options([self.url], Delays(ARCHIVE_DELAY_MS), True, **options))

    def stream(self, **options):
        """Lets a stream read what is uploaded, and returns its verdict and statement."""
        self.open_stream(**options).catch_up()
        return self.read_answer()

    def read_answer(self):
        self.figures = json.loads((self.output / "figures.json").read_text())
        return self.figures["verdict"]["state"], msgspec.convert(self.figures["statement"], Statement)

    def read_gauge(self, name):
        lines = (self.output / "cqs_audit.prom").read_text().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith(f"cqs_audit_{name} "))

    def read_table(self, name, columns, output="out", where="true"):
        rows = self.spark.read.parquet(str(self.folder / output / name)).where(where)
        return sorted(map(tuple, rows.select(*columns.split()).collect()))

    def check_against_batch(self):
        """Requires that the stream's answer and tables are those of a batch audit of the same files."""
        state, statement = self.read_answer()
        found = audit(self.spark, [self.url], str(self.folder / "batch"), Rules())
        assert (state, statement.text) == (found.verdict.state, found.statement.text)
        assert replace(statement, examples=()) == replace(found.statement, examples=())
        for name in ("acknowledged", "received", "deleted", "duplicates", "held"):
            assert self.figures["totals"][name] == getattr(found.totals, name), name
        for table, columns, where in (
            ("events", "node number event", "true"),
            ("messages", "address state deliveries", "is_closed"),
            ("waits", "address message_id publish_id status sent_at due_at ended_at deliveries", "true"),
            ("findings", "address kind status cause", "status IN ('violation', 'undecided', 'explained')"),
            ("verdicts", "queue window_start verdict sent ended open lost undecided explained violations", "true"),
        ):
            assert self.read_table(table, columns, where=where) == self.read_table(table, columns, "batch", where), (
                table
            )
