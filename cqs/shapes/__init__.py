"""The input and output types of the API actions: the wire format, which client and server share."""
