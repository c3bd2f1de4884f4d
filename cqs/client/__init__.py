"""A client of SQS's JSON protocol, and its request signer."""
