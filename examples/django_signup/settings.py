INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "cqs.consumer.django"]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": "signup.sqlite3",
        "OPTIONS": {"transaction_mode": "IMMEDIATE"},  # writers wait for each other instead of failing
    }
}
