"""Two people sign up, and one sign-up is rolled back. Only the other one gets a job, even if no server runs yet."""

import os

import django
from django.contrib.auth import get_user_model
from django.core.management import call_command
from django.db import transaction

from cqs.consumer import App
from cqs.consumer.django import DjangoOutbox

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")
outbox = DjangoOutbox()
app = App(pool="signups", outbox=outbox)


@app.task
def create_team(user_id: int) -> None:
    with transaction.atomic():
        if outbox.complete():  # False if this job has taken effect before
            user = get_user_model().objects.get(id=user_id)
            team = user.groups.create(name=f"team {user.groups.count() + 1} of {user.username}")
            print(f"created {team.name}")


def sign_up(name: str, has_paid: bool) -> None:
    with transaction.atomic():
        user, _ = get_user_model().objects.get_or_create(username=name)
        create_team.with_options(zone=name).enqueue_sync(user.id)
        if not has_paid:
            transaction.set_rollback(True)
    print(f"{name}: {'signed up' if has_paid else 'rolled back'}")


if __name__ == "__main__":
    django.setup()
    call_command("migrate", verbosity=0)
    sign_up("ada", has_paid=True)
    sign_up("bob", has_paid=False)
