"""Implements the rules of SNS: topics, their subscriptions, and publishing."""
