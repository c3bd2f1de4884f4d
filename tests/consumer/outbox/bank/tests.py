"""What docs/guides/django.md says about a project's own tests."""

import asyncio
from unittest import mock

from django.db import connection, transaction
from django.test import TestCase, TransactionTestCase

from bank.jobs import app, note
from bank.models import Note
from bank.tasks import book_plainly
from cqs.consumer import App
from cqs.consumer.django import DjangoOutbox, install
from cqs.consumer.django.models import OutboxJob


class Uncommitted(TestCase):
    def test_jobs_stay(self):
        note.enqueue_sync("stays")
        assert OutboxJob.objects.count() == 1


class Committed(TransactionTestCase):
    def test_jobs_run(self):
        with transaction.atomic():
            note.enqueue_sync("runs")
            cancelled = note.enqueue_sync("cancelled")
        assert app.cancel_sync(cancelled) == "cancelled"
        assert asyncio.run(app.run_until_idle()) == {"completed": 1}
        assert Note.objects.get().text == "runs"

    def test_task_that_is_called_can_not_complete_its_caller(self):
        book_plainly.enqueue()
        assert asyncio.run(app.run_until_idle()) == {"completed": 1}
        assert Note.objects.get().text == "completed: True"

    @mock.patch("cqs.consumer.outbox.sender.Sender.wake", mock.Mock())  # it would win the race now and then
    def test_jobs_of_jobs_run_and_hooks_leave_no_connection(self):
        chain = App(outbox=DjangoOutbox())
        chain.on_start(lambda: Note.objects.create(text="start"))
        chain.on_stop(lambda: Note.objects.acreate(text="stop"))

        @chain.task
        def count_down(left):
            if left:
                count_down.with_options(transaction=True).enqueue_sync(left - 1)

        count_down.enqueue_sync(2)
        assert asyncio.run(chain.run_until_idle()) == {"completed": 3}
        assert [one.text for one in Note.objects.order_by("id")] == ["start", "stop"]

    @mock.patch.dict(connection.settings_dict, CONN_MAX_AGE=0)
    def test_without_outbox(self):
        plain = App()
        install(plain)
        plain.task(name="count")(lambda: Note.objects.count()).enqueue_sync()
        assert asyncio.run(plain.run_until_idle()) == {"completed": 1}
