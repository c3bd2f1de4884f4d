"""What docs/django.md says about a project's own tests."""

import asyncio

from django.db import transaction
from django.test import TestCase, TransactionTestCase

from bank.jobs import app, note
from bank.models import Note
from cqs.consumer.django.models import OutboxJob


class Uncommitted(TestCase):
    def test_jobs_stay(self):
        note.enqueue_sync("stays")
        assert OutboxJob.objects.count() == 1


class Committed(TransactionTestCase):
    def test_jobs_run(self):
        with transaction.atomic():
            note.enqueue_sync("runs")
        assert asyncio.run(app.run_until_idle()) == {"completed": 1}
        assert Note.objects.get().text == "runs"
