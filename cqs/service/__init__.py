"""The rules of SQS: one operation or group of operations per file, each a function of the `Engine`."""
