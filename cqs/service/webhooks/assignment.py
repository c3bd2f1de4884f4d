"""Chooses the one node that posts to each webhook. It assigns the webhook's backlog, the queue of its waiting messages,
by rendezvous hashing over the live nodes of all data centres.

So the limits on a receiver's rate and concurrent calls hold for the whole cluster. Nothing else depends on it: while
nodes disagree, two of them receive from one queue, or none does until the next heartbeats.
"""

import asyncio

from cqs.cluster.cluster import Cluster
from cqs.errors import CqsError
from cqs.model.queue import Queue
from cqs.model.sharding.rendezvous import Ring
from cqs.model.topic import WEBHOOK_ACCOUNT
from cqs.service.webhooks.sender import Sender, SenderContext
from cqs.util.aio import cancel_all
from cqs.util.failures import isolate, report_failure
from cqs.util.loops import Loop

CHECK_S = 1.0


def build_loop(context: SenderContext, assignment: Assignment | None) -> Loop:
    """Returns a loop that keeps a sender running for each queue that is this node's. Without an assignment, all are."""
    engine = context.engine
    senders: dict[int, Sender] = {}
    tasks: set[asyncio.Task[None]] = set()

    async def step() -> None:
        queues = engine.registry.of_account(WEBHOOK_ACCOUNT)
        own = await assignment.choose(queues) if assignment else {queue.uid: queue for queue in queues}
        for uid in senders.keys() - own.keys():
            senders.pop(uid).stop()
        for uid, queue in own.items():
            with isolate(queue.name):
                if uid not in senders:
                    senders[uid] = Sender(context, queue)
                    tasks.add(task := senders[uid].build_loop().start())
                    task.add_done_callback(tasks.discard)
                senders[uid].report()

    effect, wake = "Some webhooks may not be posted.", engine.topics.has_new_webhook
    return Loop("webhook assignment", effect, step, CHECK_S, first_s=0, wake=wake, on_stop=lambda: cancel_all(tasks))


class Assignment:
    """Decides which webhooks' backlogs this node posts, and remembers that until the set of nodes changes."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._nodes: set[str] = set()
        self._is_own: dict[int, bool] = {}
        """Whether each queue is this node's, by its uid. It holds while the live nodes are `_nodes`."""

    async def choose(self, queues: list[Queue]) -> dict[int, Queue]:
        """Returns this node's queues by uid; none while it can't tell."""
        cluster = self._cluster
        if not queues:
            return {}
        nodes, me = await self._list_nodes(), f"{cluster.datacenter}/{cluster.name}"
        if me not in nodes or cluster.membership.is_cut_off:
            return {}
        ring, known = Ring(dict.fromkeys(nodes, 1)), self._is_own if nodes == self._nodes else {}
        self._nodes = nodes
        self._is_own = {
            one.uid: known[one.uid] if one.uid in known else ring.owner(one.name.encode()) == me for one in queues
        }
        return {queue.uid: queue for queue in queues if self._is_own[queue.uid]}

    async def _list_nodes(self) -> set[str]:
        cluster = self._cluster
        try:
            everywhere = await cluster.read_remote_nodes() | {cluster.datacenter: cluster.membership.nodes}
        except CqsError as error:
            report_failure(error)
            return self._nodes
        return {
            f"{datacenter}/{node.name}"
            for datacenter, nodes in everywhere.items()
            for node in nodes
            if node.is_open and not node.is_draining
        }
