"""Runs a search of an index to its end."""


def find(index, document):
    steps = index.find(document, 1)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return sorted(end.value)
