# ruff: noqa: E402
import os
import sys
from datetime import UTC, datetime, timedelta
from unittest import TestCase

import django

django.setup()

from asgiref.sync import async_to_sync
from django.core.management import call_command
from django.db import transaction

from bank.jobs import book, note, outbox
from bank.models import Account, Transfer
from bank.tasks import echo, fail_once
from cqs.consumer.django.models import OutboxJob


def migrate():
    call_command("makemigrations", "cqs", check=True, verbosity=0)
    call_command("migrate", run_syncdb=True, verbosity=0)
    Account.objects.bulk_create(Account(id=number) for number in range(17))


def enqueue():
    with transaction.atomic():
        note.enqueue_sync("rolled back")
        async_to_sync(note.enqueue)("rolled back")
        echo.enqueue("rolled back")
        note.with_options(transaction=False).enqueue_sync("bypassed")
        transaction.set_rollback(True)
    note.enqueue_sync("outside")
    assert not OutboxJob.objects.exists()
    transaction.set_autocommit(False)
    note.enqueue_sync("rolled back")
    transaction.rollback()
    transaction.set_autocommit(True)
    with transaction.atomic():
        note.enqueue_sync("committed :x %s")
        with transaction.atomic():
            note.enqueue_sync("rolled back")
            transaction.set_rollback(True)
        book.enqueue_sync(7)
        result = fail_once.using(queue_name="acme/1", priority=100).enqueue("a", 1, b=None)
        assert '"priority":0' in OutboxJob.objects.get(id=result.id).job
    note.with_options(transaction=True).enqueue_sync("forced")
    async_to_sync(echo.using(priority=-100).aenqueue)("echo")
    echo.using(run_after=datetime.now(UTC) + timedelta(hours=1)).enqueue("later")
    TestCase().assertRaises(transaction.TransactionManagementError, outbox.complete)
    TestCase().assertRaises(TypeError, note.with_options(transaction="unnamed").enqueue_sync, "")


def await_sends():
    outbox._databases.finish(60)


def transfer():
    """Goes on where a killed process ended. Every tenth transfer is rolled back."""
    last = Transfer.objects.last()
    for number in range(last.id + 1 if last else 0, int(os.environ["BANK_TRANSFERS"])):
        with transaction.atomic():
            Transfer.objects.create(id=number)
            book.with_options(zone=str(number % 50)).enqueue_sync(number, risk=0.02)
            transaction.set_rollback(number % 10 == 3)


def order():
    """Transfers from outside a transaction, with the numbers after those of `transfer`."""
    first = int(os.environ["BANK_TRANSFERS"])
    for number in range(first, first + int(os.environ["BANK_ORDERS"])):
        book.with_options(zone=str(number % 50), delay=number % 30).enqueue_sync(number, risk=0.2)


for step in sys.argv[1:]:
    globals()[step]()
