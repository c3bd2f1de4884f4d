from django.apps import AppConfig


class CqsConfig(AppConfig):
    name = "cqs.consumer.django"
    label = "cqs"
    verbose_name = "CQS"
