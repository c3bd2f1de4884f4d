"""GET handlers: pages, page fragments and downloads. They change nothing."""
