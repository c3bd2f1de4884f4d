"""Gives the journal what an audit needs beyond events: intents and their outcomes, missing messages, and faults."""
