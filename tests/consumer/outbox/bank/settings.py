import json
import os

INSTALLED_APPS = ["cqs.consumer.django", "bank"]
DATABASES = {"default": json.loads(os.environ["BANK_DATABASE"])}
TASKS = {
    "default": {
        "BACKEND": "cqs.consumer.django.backend.Backend",
        "QUEUES": [],
        "OPTIONS": {"app": "bank.jobs.app", "retries": 1, "backoff": 0},
    }
}
