"""Jobs in Django projects. As an installed app, this package brings the tables of the outbox."""

from cqs.consumer.django.outbox import DjangoOutbox
from cqs.consumer.django.worker import discover, install, set_up

__all__ = ["DjangoOutbox", "discover", "install", "set_up"]
