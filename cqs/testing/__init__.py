"""Fakes for tests: a manual clock, an in-process Redis and journal, and a recording event listener."""
