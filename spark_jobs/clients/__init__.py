"""The audit of what the clients of a replay saw. It needs no journal, so it judges any SQS server."""
