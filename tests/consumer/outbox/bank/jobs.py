import os
import random
from datetime import timedelta

from django.db import transaction
from django.db.models import F

from bank.models import Account, Note
from cqs.consumer import App, PermanentError
from cqs.consumer.django import DjangoOutbox

outbox = DjangoOutbox(keep_results=timedelta(days=1) if "BANK_RESULTS" in os.environ else None)
app = App(outbox=outbox)


@app.task(retries=0)
def note(text: str):
    Note.objects.create(text=text)


@app.task(retries=0)
async def note_async(text: str):
    await Note.objects.acreate(text=text)


@app.task(retries=None, backoff=0.1)
def book(number: int, risk: float = 0):
    """With the probability `risk` the job dies before its transaction, and with the same after it."""
    if random.random() < risk:
        raise PermanentError("before the commit")
    move_coins(number)
    if random.random() < risk:
        raise PermanentError("after the commit")


def move_coins(number):
    """From one of the accounts 0 to 9 to one of 10 to 16."""
    with transaction.atomic():
        if not outbox.complete():
            Note.objects.create(text="repeat")
            return
        Note.objects.create(text=str(number))
        Account.objects.filter(id=number % 10).update(balance=F("balance") - number)
        Account.objects.filter(id=10 + number % 7).update(balance=F("balance") + number)
