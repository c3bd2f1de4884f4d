from django.db import models


class Note(models.Model):
    id = models.AutoField(primary_key=True)
    text = models.TextField()


class Transfer(models.Model):
    id = models.IntegerField(primary_key=True)


class Account(models.Model):
    id = models.IntegerField(primary_key=True)
    balance = models.BigIntegerField(default=0)
