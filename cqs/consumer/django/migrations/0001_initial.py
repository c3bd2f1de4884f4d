from django.db import migrations, models


class Migration(migrations.Migration):
    """Creates the tables of unsent and of completed jobs."""

    initial = True
    operations = [
        migrations.CreateModel(
            "OutboxJob",
            [
                ("id", models.TextField(primary_key=True, serialize=False)),
                ("pool", models.TextField()),
                ("job", models.TextField()),
                ("since_ms", models.BigIntegerField()),
                ("next_ms", models.BigIntegerField()),
                ("attempts", models.IntegerField()),
                ("error", models.TextField()),
            ],
            {"db_table": "cqs_outbox"},
        ),
        migrations.AddIndex("OutboxJob", models.Index(name="cqs_outbox_next", fields=["pool", "next_ms"])),
        migrations.AddIndex("OutboxJob", models.Index(name="cqs_outbox_since", fields=["since_ms"])),
        migrations.CreateModel(
            "CompletedJob",
            [("id", models.TextField(primary_key=True, serialize=False)), ("at_ms", models.BigIntegerField())],
            {"db_table": "cqs_completed"},
        ),
        migrations.AddIndex("CompletedJob", models.Index(name="cqs_completed_at", fields=["at_ms"])),
    ]
