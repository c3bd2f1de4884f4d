"""The tables of `cqs.consumer.outbox`, for migrations and for looking at them."""

from django.db import models

from cqs.consumer.outbox.tables import COMPLETED, OUTBOX


class OutboxJob(models.Model):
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
    id = models.TextField(primary_key=True)
    at_ms = models.BigIntegerField()

    class Meta:
        db_table = COMPLETED
        indexes = [models.Index(name="cqs_completed_at", fields=["at_ms"])]
