"""The five verbs that carry messages, each of which serves a group of calls (`cqs.api.executor`). A verb converts the
calls' inputs, makes one call of the service for all their entries, and converts the result of each.

A batch action is a call with several entries. An error in its list fails the call, and an error in an entry fails only
that entry.
"""
