"""The five tags of flow control, with what they stand for. The archive is a queue named `kept`."""

from cqs.model.flow import Backoff, Flow

TAGS = {
    "cqs:rate": "0.5",
    "cqs:concurrency": "4",
    "cqs:backoff": "10s-15m",
    "cqs:max-messages": "1000",
    "cqs:archive": "kept",
}
FLOW = Flow(rate=0.5, concurrency=4, backoff=Backoff(10_000, 900_000), messages_max=1_000, archive="kept")
INVALID = dict(zip(TAGS, ("fast", "0", "soon", "0", "no/queue"), strict=True))
