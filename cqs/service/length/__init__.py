"""Refuses sends to a queue that holds as many messages as its tag `cqs:max-messages` allows."""
