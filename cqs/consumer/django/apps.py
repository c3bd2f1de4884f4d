"""The configuration that Django reads for this installed app."""

from django.apps import AppConfig


class CqsConfig(AppConfig):
    """Registers the outbox's models and migrations with Django, under the label `cqs`."""

    name = "cqs.consumer.django"
    label = "cqs"
    verbose_name = "CQS"
