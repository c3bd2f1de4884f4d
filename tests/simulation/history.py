"""What the clients did and were told, and the few facts from inside that tell permitted duplicates from others. Times
are true ones, in ms since the start."""

from collections import defaultdict
from dataclasses import dataclass, field
from itertools import combinations
from math import inf
from typing import NamedTuple

from cqs.cache.interface import Taken
from cqs.cluster.homes import GRACE_MS
from cqs.model import ids
from cqs.model.receipt import Receipt
from cqs.store.coordination import Home
from cqs.store.interface import Lease
from cqs.telemetry.event_listener import NullListener
from tests.simulation.trace import Step

HOMES = "homes"
"""What a move of a home touches."""


class Origin(NamedTuple):
    """Of a receive that came from a cache."""

    taken: int
    filled: int
    """When the fill of the shard began."""
    server: str
    is_repeat: bool = False
    """It gave a retry the messages of an earlier attempt."""


@dataclass(kw_only=True)
class Call:
    """`ended` is infinite unless it was acknowledged: a call that failed may take effect at any time."""

    queue: str
    datacenter: str = ""
    node: str = ""
    began: int
    ended: float = inf


@dataclass(kw_only=True)
class Send(Call):
    """On a FIFO queue with all its retries. Each group has one sender, who waits for each send."""

    body: str
    group: str | None
    delay_ms: int = 0
    message_id: str = ""
    has_key: bool = False
    was_missing: bool = False
    """No queue had its message, or would get it, when it was acknowledged. So no later purge explains a loss."""
    attempts: list[Call] = field(default_factory=list)
    """Those that an SDK made of it."""


class NodeLoss(Call):
    """A fault that only kills or stops a node."""


@dataclass(kw_only=True)
class Receive(Call):
    """With all the attempts that an SDK made of it."""

    visibility_ms: int
    attempts: list[Call] = field(default_factory=list)
    answered: dict[int, str] = field(default_factory=dict)
    """The bodies that a cache gave to any attempt, by address. What comes from the store is not replayed."""
    heard: set[int] = field(default_factory=set)
    """The addresses in the answer that reached the client."""


@dataclass(kw_only=True)
class Delivery(Call):
    body: str
    address: int
    message_id: str
    number: int
    group: str | None
    visibility_ms: int
    taken: float
    """When the message was taken, at the earliest."""
    origin: Origin | None
    """None = it came from the store."""
    receive: int
    """The same for all messages of one answer."""
    receive_count: int = 1
    """How often the message has been received, as the answer says."""


@dataclass(kw_only=True)
class Delete(Call):
    of: Delivery


@dataclass(kw_only=True)
class Change(Call):
    """Of the visibility timeout, or a requeue."""

    of: Delivery
    timeout_ms: int
    is_requeue: bool = False
    """In a pool. It ends the lease at once, and delays the message instead."""


@dataclass(kw_only=True)
class Pop(Call):
    """A receive with single delivery. It ends when both its client and its node are done with it."""

    is_answered: bool = False


@dataclass
class History:
    skew_ms: int = 0
    """The most that two clocks differ by."""
    has_homes: bool = False
    """There are several data centres."""
    retention_ms: float = inf
    is_expiry_tagged: bool = False
    expired: dict[str, int] = field(default_factory=dict)
    """When a node first asked the store to delete or dead-letter a message for its age, by its body."""
    bodies: dict[str, str] = field(default_factory=dict)
    """By message id. A send with a pool's key may be answered with the id of an earlier message."""
    touches: defaultdict[str, list[Call]] = field(default_factory=lambda: defaultdict(list))
    """When a fault affected a node or a cache server, by its name."""
    sends: list[Send] = field(default_factory=list)
    equal_sends: list[list[Send]] = field(default_factory=list)
    """Separate calls with one id and one body."""
    overtaken: set[str] = field(default_factory=set)
    """The bodies of which an attempt, by the nodes' clocks, began only when its retry was stored."""
    homes: defaultdict[str, dict[int, str]] = field(default_factory=lambda: defaultdict(dict))
    """By queue, the data centre that became its home at each time."""
    redriven_ms: float = inf
    """From then on, dead letters may return under new ids."""
    receives: list[Receive] = field(default_factory=list)
    deliveries: list[Delivery] = field(default_factory=list)
    deletes: list[Delete] = field(default_factory=list)
    changes: list[Change] = field(default_factory=list)
    """Neither has those that were refused."""
    failures: list[Call] = field(default_factory=list)
    """Attempts to send, receive, delete or hide that failed through no fault of the client."""
    pops: list[Pop] = field(default_factory=list)
    popped: list[Delivery] = field(default_factory=list)
    """Those of the deliveries that they made."""
    withheld: set[str] = field(default_factory=set)
    """The ids of messages that a pop deleted, and of which its node reported that it would not deliver them."""
    deleters: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    """The nodes that asked the store to delete a message, by its id."""
    alarms: list[tuple[int, str]] = field(default_factory=list)
    """When a node reported background work as a problem of its own, and in which words."""
    purges: list[Call] = field(default_factory=list)
    faults: list[Call] = field(default_factory=list)
    cold_starts: defaultdict[str, list[int]] = field(default_factory=lambda: defaultdict(list))
    """By data centre, when a starting node had emptied the caches while no node there was serving."""
    loaded: defaultdict[tuple[int, int], list[int]] = field(default_factory=lambda: defaultdict(list))
    """By address and receive number, when a cache that had loaded this lease from the store could serve it."""
    partitions: list[Call] = field(default_factory=list)
    origins: dict[tuple[int, int, int], Origin] = field(default_factory=dict)
    takes: defaultdict[str, list[Origin]] = field(default_factory=lambda: defaultdict(list))
    """When a cache gave a message to a receive, by its id."""
    exhausted: dict[str, int] = field(default_factory=dict)
    """When a message was first found to be a dead letter, by its id."""
    leased: dict[tuple[str, int, int], int] = field(default_factory=dict)
    """When a data centre's store first had a lease, by address and receive number."""
    chosen: defaultdict[int, dict[int, int]] = field(default_factory=lambda: defaultdict(dict))
    """Of each lease that was given from the store, by address and receive number: when its node last looked there."""

    def record_touch(self, name: str, ms: int) -> None:
        self.touches[name].append(Call(queue="", began=ms, ended=ms))

    def record_take(self, taken: Taken, origin: Origin) -> None:
        origin = origin._replace(is_repeat=taken.is_replay or any(one.replaced_number for one in taken.received))
        for one in (*taken.received, *taken.dead):
            self.origins[one.address, one.receive_number, one.received_ms] = origin
        for one in taken.received:
            self.takes[ids.text_of(one.address)].append(origin)
        for one in taken.dead:
            self.exhausted.setdefault(ids.text_of(one.address), origin.taken)

    def find_origin(self, received: Receipt) -> Origin | None:
        return self.origins.get((received.address, received.receive_number, received.received_ms))

    def record_lease(self, datacenter: str, lease: Lease, now_ms: int) -> None:
        self.leased.setdefault((datacenter, lease.address, lease.receive_number), now_ms)

    def record_rival_homes(self, steps: list[Step]) -> None:
        """Two data centres that take a home at the same moment act as if they were parted."""
        taken = {}
        for step in steps:
            if isinstance(home := step.result, Home) and step.what == "store.take_home":
                if (key := (home.queue_uid, home.epoch)) in taken:
                    self.partitions.append(Call(queue="", began=taken[key], ended=step.ms))
                taken[key] = step.ms

    def record_moves(self, steps: list[Step]) -> None:
        """A fault moves shards to another cache, even long after its end. It lasts until the nodes have heard."""
        for step in steps if self.faults else ():
            if step.what in ("store.replace_server_list", "store.take_home") and step.result:
                self.faults.append(Call(queue="", began=step.ms, ended=step.ms + GRACE_MS))
                if step.what == "store.take_home":
                    self.touches[HOMES].append(self.faults[-1])

    def record_homes(self, steps: list[Step], names: dict[int, str]) -> None:
        for step in steps if self.has_homes else ():
            if isinstance(home := step.result, Home) and step.what == "store.take_home":
                self.homes[names.get(home.queue_uid, "")][step.ms] = home.datacenter

    def is_abroad(self, call: Call) -> bool:
        """Whether it was made in a data centre that did not have the queue's cache."""
        homes = [home for ms, home in self.homes[call.queue].items() if ms <= call.began]
        return self.has_homes and homes[-1:] != [call.datacenter]

    def record_overtaken(self, steps: list[Step], offsets_ms: dict[str, int]) -> None:
        """`offsets_ms` turn a step's time into that of its node's clock."""
        copies = defaultdict(list)
        for step in steps:
            for one in step.args[1] if step.what == "store.append" else ():
                if one.invocation:
                    copies[one.body].append((one.invocation.attempt, one.address, step.ms + offsets_ms[step.who]))
        for body, some in copies.items():
            for (first, address, _), (second, _, stored_ms) in combinations(sorted(some), 2):
                if first < second and ids.ms_of(address) >= stored_ms:
                    self.overtaken.add(body)

    def record_loads(self, steps: list[Step]) -> None:
        """A shard serves what it is filled with after the last page, and what it is topped up with at once."""
        filling = {}
        for step in steps:
            server, _, call = step.what.partition(".")
            if call == "begin_fill" and isinstance(step.result, int):
                filling[server, step.args[0]] = []
            elif call == "fill" and step.result is True:
                shard, _, entries, options = step.args
                if (server, shard) in filling:
                    filling[server, shard] += entries
                    entries = filling.pop((server, shard)) if options["is_last"] else ()
                for one in entries:
                    self.loaded[one.address, one.receive_number].append(step.ms)

    def record_deleters(self, steps: list[Step]) -> None:
        for step in steps if self.pops else ():
            for address in step.args[1] if step.what == "store.delete" else ():
                self.deleters[ids.text_of(address)].add(step.who)

    def record_choices(self, steps: list[Step]) -> None:
        from_caches, looked = {(address, number) for address, number, _ in self.origins}, {}
        for step in steps:
            if step.what in ("store.leases", "store.find_leases"):
                looked |= {(step.who, address): step.ms for address in step.args[1]}
            for lease in step.args[0] if step.what == "store.lease" else ():
                if (lease.address, lease.receive_number) not in from_caches and (step.who, lease.address) in looked:
                    self.chosen[lease.address].setdefault(lease.receive_number, looked[step.who, lease.address])


class PopListener(NullListener):
    """Fills `History.withheld`."""

    def __init__(self, history: History) -> None:
        self._history = history

    def given_back(self, queue, received) -> None:
        self._history.withheld |= {ids.text_of(one.address) for one in received if one.is_pop}
