"""Django's models of the job library's tables, for migrations and for inspection. The library itself uses plain SQL
(`cqs.consumer.outbox`)."""

from django.db import models

from cqs.consumer.outbox.tables import COMPLETED, OUTBOX, RESULTS


class OutboxJob(models.Model):
    """Holds a job that has committed, until a relay has sent it to its pool."""

    id = models.TextField(primary_key=True)
    pool = models.TextField()
    job = models.TextField()
    since_ms = models.BigIntegerField()
    next_ms = models.BigIntegerField()
    attempts = models.IntegerField()
    error = models.TextField()

    class Meta:
        db_table = OUTBOX
        indexes = [
            models.Index(name="cqs_outbox_next", fields=["pool", "next_ms"]),
            models.Index(name="cqs_outbox_since", fields=["since_ms"]),
        ]


class CompletedJob(models.Model):
    """Records that a job's effects have committed, so that a second run can skip them."""

    id = models.TextField(primary_key=True)
    at_ms = models.BigIntegerField()

    class Meta:
        db_table = COMPLETED
        indexes = [models.Index(name="cqs_completed_at", fields=["at_ms"])]


class StoredResult(models.Model):
    """Holds a job's status, errors and return value, for `App.get_result`."""

    id = models.TextField(primary_key=True)
    task = models.TextField()
    zone = models.TextField()
    arguments = models.TextField()
    status = models.TextField()
    attempt = models.IntegerField()
    worker = models.TextField()
    value = models.TextField(null=True)
    errors = models.TextField()
    enqueued_ms = models.BigIntegerField()
    started_ms = models.BigIntegerField(null=True)
    attempted_ms = models.BigIntegerField(null=True)
    finished_ms = models.BigIntegerField(null=True)
    key = models.TextField(null=True)
    received_ms = models.BigIntegerField()
    expires_ms = models.BigIntegerField()

    class Meta:
        db_table = RESULTS
        indexes = [
            models.Index(name="cqs_results_key", fields=["key"]),
            models.Index(name="cqs_results_expires", fields=["expires_ms"]),
        ]
