"""Codecs for SQS's two wire protocols, JSON and Query."""
