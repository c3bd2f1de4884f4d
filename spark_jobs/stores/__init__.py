"""Reads the messages in a store, to reconcile them with the journal."""
