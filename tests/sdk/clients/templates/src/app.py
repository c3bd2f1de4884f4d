def handle(event, context):
    """The code that the tools package."""
