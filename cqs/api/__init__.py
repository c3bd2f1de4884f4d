"""The SQS API: from an HTTP request to a call of the service, and back."""
