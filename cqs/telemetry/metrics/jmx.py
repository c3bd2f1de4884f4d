"""Presents the metrics as JMX-style beans, for `/jmx`. The names are those of the CQS paper and its implementation.

    cqs:type=Queue,name=orders                          account 000000000000
    cqs:type=Queue,name=orders,account=111122223333     any other
    cqs:type=Node

Figures of recent traffic cover the last ten minutes.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from itertools import accumulate

import msgspec
from prometheus_client.core import Metric as Family
from prometheus_client.core import UnknownMetricFamily
from prometheus_client.registry import Collector

from cqs.cache.holds import Hold
from cqs.cache.interface import Counts
from cqs.model.identity import DEFAULT_ACCOUNT
from cqs.model.queue import QueueName
from cqs.telemetry.metrics.declarations import MESSAGE_TIME_BOUNDS
from cqs.telemetry.metrics.depths import age_s
from cqs.telemetry.metrics.node import compute_mean_s, hit_ratio
from cqs.telemetry.metrics.workers import Buckets, Share

DOMAIN = "cqs"
Value = float | int | str
_PROPERTY = re.compile(
    r"""\* (?: , | \Z )
      | (?P<key> [^,=:*?\n]+ ) = (?P<value> "(?:[^"\\\n]|\\["\\*?n])*" | [^,=:"\n]* ) (?: ,(?!\Z) | \Z )""",
    re.VERBOSE,
)


class Facts(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the data for a bean: the traffic of the last ten minutes, the current message counts, the number of
    waiting receives, and for a node its store's saturation."""

    recent: Mapping[str, float]
    counts: Counts
    waiting: int
    now_ms: int
    store_saturation: float = 0.0
    holds: Mapping[Hold, bool] = {}


class Attribute(msgspec.Struct, frozen=True):
    """Defines one attribute of a bean. `alias`: an older name, published as well. `is_shared`: it describes the whole
    cluster, so every node reports the same value."""

    name: str
    help: str
    read: Callable[[Facts], Value]
    alias: bool = False
    is_shared: bool = False


class Bean(msgspec.Struct, frozen=True):
    """A bean is the named set of attributes of a queue or of the node. `keys` are the parts of its name after the
    domain, in order."""

    keys: Mapping[str, str]
    attributes: Mapping[str, Value | Mapping[str, int]]

    @property
    def name(self) -> str:
        return DOMAIN + ":" + ",".join(f"{key}={value}" for key, value in self.keys.items())


class NoSuchAttribute(LookupError):
    """Says that a bean lacks the attribute which a query asks for."""


class Query(msgspec.Struct, frozen=True):
    """Selects beans by their names, and one attribute of each or all of them."""

    pattern: NamePattern
    attribute: str | None = None

    def select(self, beans: Iterable[Bean]) -> list[Bean]:
        """Returns what is selected of these beans. Raises NoSuchAttribute if a selected bean lacks the attribute."""
        found = [bean for bean in beans if self.pattern.matches(DOMAIN, bean.keys)]
        if (name := self.attribute) is None:
            return found
        if lacking := next((bean for bean in found if name not in bean.attributes), None):
            raise NoSuchAttribute(f"No attribute with name {name} was found in {lacking.name}.")
        return [Bean(bean.keys, {name: bean.attributes[name]}) for bean in found]


def parse_query(qry: str | None, get: str | None) -> Query:
    """Parses the parameters of Hadoop's JMXJsonServlet: `qry` is PATTERN, and `get` is PATTERN::ATTRIBUTE. Raises
    ValueError with a sentence for the user."""
    text, attribute = qry or "", None
    if get is not None:
        if qry is not None:
            raise ValueError("Give either qry or get, not both.")
        text, _, attribute = get.partition("::")
        if not attribute or "::" in attribute:
            raise ValueError("Write get as NAME::ATTRIBUTE, such as cqs:type=Node::MessagesInQueue.")
    try:
        return Query(parse_pattern(text), attribute)
    except ValueError as error:
        raise ValueError(f"{text!r} is not an object name, such as cqs:type=Queue,name=orders: {error}.") from error


def _recent(field: str) -> Callable[[Facts], int]:
    return lambda facts: int(facts.recent.get(field, 0))


def _messages(facts: Facts) -> int:
    return facts.counts.ready + facts.counts.in_flight + facts.counts.delayed


QUEUE_ATTRIBUTES: tuple[Attribute, ...] = (
    Attribute("CacheHitRatio", "Share of received messages that the cache served, from 0 to 1.",
              lambda facts: hit_ratio(facts.recent) if facts.recent else 1.0),
    Attribute("MessagesInQueue", "Messages that are visible, in flight or delayed.", _messages, is_shared=True),
    Attribute("OldestMessageAge",
              "Seconds since the oldest visible or in-flight message was sent, or 0 if there is none.",
              lambda facts: age_s(facts.counts.oldest_ms, facts.now_ms), is_shared=True),
    Attribute("HiddenMessages", "Messages in flight.", lambda facts: facts.counts.in_flight, is_shared=True),
    Attribute("VisibleMessages", "Messages available for receiving.", lambda facts: facts.counts.ready, is_shared=True),
    Attribute("DelayedMessages", "Delayed messages that are not available yet.",
              lambda facts: facts.counts.delayed, is_shared=True),
    Attribute("HeldBackBy", "Limits that hold the queue back, separated by commas (see `cqs_queue_held_back`).",
              lambda facts: ",".join(hold for hold, is_held in facts.holds.items() if is_held), is_shared=True),
    Attribute("Redeliveries", "Deliveries of messages that had been delivered before.", _recent("redelivered")),
    Attribute("MeanWaitTime", "Mean time in seconds from send to first receive, not counting a delivery delay.",
              lambda facts: compute_mean_s(facts.recent, "waited_ms", "first_receives")),
    Attribute("MaxWaitTime",
              "Longest time in seconds from send to first receive.", lambda facts: facts.recent["longest_wait_s"]),
    Attribute("MeanProcessingTime", "Mean time in seconds from receive to delete.",
              lambda facts: compute_mean_s(facts.recent, "processed_ms", "processed")),
    Attribute("MaxProcessingTime",
              "Longest time in seconds from receive to delete.", lambda facts: facts.recent["longest_processing_s"]),
    Attribute("RecentNumberOfSends", "Messages sent.", _recent("sent"), True),
    Attribute("RecentNumberOfReceives", "Messages delivered to receivers.", _recent("received"), True),
    Attribute("RecentNumberOfEmptyReceives", "Receives that returned no message.", _recent("empty_receives"), True),
    Attribute("NumberOfMessagesDeleted", "Messages deleted.", _recent("deleted"), True),
    Attribute("QueueDepth", "The same as MessagesInQueue.", _messages, True, is_shared=True),
    Attribute("OldestAvailableMessageTS",
              "Unix time in milliseconds when the oldest visible message was sent, or 0 if there is none.",
              lambda facts: facts.counts.head_ms or 0, True, is_shared=True),
    Attribute("NumberOfLongPollReceivesForQueue", "Long polls waiting on this node.",
              lambda facts: facts.waiting, True),
)  # fmt: skip
_QUEUE_ONLY = ("NumberOfLongPollReceivesForQueue", "MaxWaitTime", "MaxProcessingTime", "HeldBackBy")
NODE_ATTRIBUTES: tuple[Attribute, ...] = (
    *(one for one in QUEUE_ATTRIBUTES if one.name not in _QUEUE_ONLY),
    Attribute("StoreSaturation", "The highest `cqs_store_saturation_ratio` of the node's workers.",
              lambda facts: facts.store_saturation),
    Attribute("NumberOfLongPollReceives", "Long polls waiting on this node.", lambda facts: facts.waiting, True),
    Attribute("NumberOfActivelyPendingLongPollReceives", "The same as NumberOfLongPollReceives.",
              lambda facts: facts.waiting, True),
    Attribute("NumberOfDeadLongPollReceives",
              "Always 0, because a long poll ends when its client disconnects.", lambda _: 0, True),
)  # fmt: skip
COMPOSITES = {
    "CallStats": "Calls since the server started, by action.",
    "CallFailureStats": "Failed calls since the server started, by action.",
    "RecognizedRetries": "Messages in recognized SDK retries since the server started, by action.",
}
"""Attributes of the node bean."""
COMPOSITE_ALIASES = ("CallStats", "CallFailureStats")
"""Those that have the original CQS's names."""
HISTOGRAMS = {
    "WaitTimes": "Histogram of the times from send to first receive, collected since startup. Its cumulative buckets "
    "run from `le_10ms` (at most 10 ms) to `count` (the total).",
    "ProcessingTimes": "Times from receive to delete, in the same buckets as WaitTimes.",
}
"""Attributes of a queue's bean, in the order of `Buckets`."""
_BUCKET_NAMES = (*(f"le_{round(bound * 1_000)}ms" for bound in MESSAGE_TIME_BOUNDS), "count")


def queue_bean(name: QueueName, facts: Facts, buckets: Buckets) -> Bean:
    keys = {"type": "Queue", "name": name.name}
    if name.account not in ("", DEFAULT_ACCOUNT):
        keys["account"] = name.account
    attributes: dict[str, Value | Mapping[str, int]] = {one.name: one.read(facts) for one in QUEUE_ATTRIBUTES}
    for attribute, counts in zip(HISTOGRAMS, buckets, strict=False):
        attributes[attribute] = dict(zip(_BUCKET_NAMES, accumulate(counts), strict=True))
    return Bean(keys, attributes)


def node_bean(share: Share, facts: Facts) -> Bean:
    """Builds the node's bean. `share` holds the combined figures of all its worker processes."""
    attributes: dict[str, Value | Mapping[str, int]] = {one.name: one.read(facts) for one in NODE_ATTRIBUTES}
    attributes["CallStats"] = share.calls
    attributes["CallFailureStats"] = share.failed
    attributes["RecognizedRetries"] = share.retries
    return Bean({"type": "Node"}, attributes)


def as_json(beans: Iterable[Bean]) -> bytes:
    return msgspec.json.encode({"beans": [{"name": bean.name, **bean.attributes} for bean in beans]})


class BeanCollector(Collector):
    """Exports the values under the names that jmx_exporter gives them by default: `domain_type_attribute`, the other
    keys as labels, a composite's key appended."""

    def __init__(self, beans: Iterable[Bean], *, is_lowercase: bool = False) -> None:
        self._beans = list(beans)
        self._is_lowercase = is_lowercase

    def collect(self) -> Iterator[Family]:
        families: dict[str, Family] = {}
        for bean in self._beans:
            labels = {key: value for key, value in bean.keys.items() if key != "type"}
            for name, value in _numbers(bean):
                shown = name.lower() if self._is_lowercase else name
                family = families.get(shown)
                if family is None:
                    family = families[shown] = UnknownMetricFamily(shown, name)
                family.add_sample(shown, labels, value)
        yield from families.values()


def _numbers(bean: Bean) -> Iterator[tuple[str, float]]:
    for name, value in bean.attributes.items():
        full = f"{DOMAIN}_{bean.keys['type']}_{name}"
        if isinstance(value, Mapping):
            for key, number in value.items():
                yield f"{full}_{key}", number
        elif not isinstance(value, str):
            yield full, value


class NamePattern(msgspec.Struct, frozen=True):
    """Holds a parsed pattern. `is_open` says whether a bean may have more keys than `properties`.

    It selects beans with the rules of Java's `javax.management.ObjectName`:

        cqs:name=orders,type=Queue      the bean with exactly these keys, in any order
        cqs:type=Queue,*                `*` as a property allows further keys
        c?s:type=Queue,name=order*      in the domain or a value, `*` is any text and `?` is one character
        cqs:type=Queue,name="a,b"       quotes belong to the value, so a quoted value matches no bare one

    The beans of CQS have no quoted values.
    """

    domain: str
    properties: Mapping[str, str]
    is_open: bool

    def matches(self, domain: str, keys: Mapping[str, str]) -> bool:
        """Returns whether the pattern selects this name. An empty domain in the pattern is the server's default, and so
        matches."""
        return (
            (self.is_open or len(keys) == len(self.properties))
            and _fits(domain, self.domain or domain)
            and all(key in keys and _fits(keys[key], value) for key, value in self.properties.items())
        )


def parse_pattern(text: str) -> NamePattern:
    """Parses a pattern; "" selects all beans. Raises ValueError with the reason if it is malformed."""
    domain, _, rest = (text or "*:*").partition(":")
    if not rest or "\n" in domain:
        raise ValueError("it needs a domain on one line, a colon and properties")
    properties: dict[str | None, str] = {}
    start = 0
    while start < len(rest):
        found = _PROPERTY.match(rest, start)
        if found is None:
            raise ValueError(f"it needs key=value or *, with commas between them, at {rest[start:]!r}")
        if found["key"] in properties:
            raise ValueError(f"it has {found['key'] or '*'} twice")
        properties[found["key"]], start = found["value"], found.end()
    return NamePattern(domain, {key: value for key, value in properties.items() if key}, is_open=None in properties)


def _fits(text: str, pattern: str) -> bool:
    return fnmatchcase(text, pattern.replace("[", "[[]"))
