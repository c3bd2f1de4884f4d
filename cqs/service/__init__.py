"""Implements the rules of SQS and SNS. Each file has one operation or a group of them, as functions that take the
`Engine`, which holds the node's store, cache and other components."""
