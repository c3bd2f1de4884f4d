from django.db import migrations, models


class Migration(migrations.Migration):
    """Creates the table of jobs' statuses and results."""

    dependencies = [("cqs", "0001_initial")]
    operations = [
        migrations.CreateModel(
            "StoredResult",
            [
                ("id", models.TextField(primary_key=True, serialize=False)),
                ("task", models.TextField()),
                ("zone", models.TextField()),
                ("arguments", models.TextField()),
                ("status", models.TextField()),
                ("attempt", models.IntegerField()),
                ("worker", models.TextField()),
                ("value", models.TextField(null=True)),
                ("errors", models.TextField()),
                ("enqueued_ms", models.BigIntegerField()),
                ("started_ms", models.BigIntegerField(null=True)),
                ("attempted_ms", models.BigIntegerField(null=True)),
                ("finished_ms", models.BigIntegerField(null=True)),
                ("key", models.TextField(null=True)),
                ("received_ms", models.BigIntegerField()),
                ("expires_ms", models.BigIntegerField()),
            ],
            {"db_table": "cqs_results"},
        ),
        migrations.AddIndex("StoredResult", models.Index(name="cqs_results_key", fields=["key"])),
        migrations.AddIndex("StoredResult", models.Index(name="cqs_results_expires", fields=["expires_ms"])),
    ]
