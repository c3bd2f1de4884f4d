"""Checks that messages moved. Pure. A server that loses nothing because it accepts or delivers nothing fails here.

    ── calm ──┤ fault … probes, if it is ridden out ├── RECOVERY_S ──┤── calm ── … ── probes of full service

Every probe must succeed (`Run.probe`). In calm times, every send must be acknowledged, and hardly any call may fail.
"""

from collections import Counter

from tests.drills.history import Call, History, Send
from tests.drills.load import PROBE_ROUNDS

RECOVERY_S = 15.0
"""Calls may fail for this long after a fault, while the queues of a Redis server move or a FIFO retry waits."""
FAILED_SHARE = 0.01
"""Of the attempts in calm times. A client learns only by a failure that an idle connection was closed."""


def find_stalls(history: History) -> list[str]:
    """Describes each lack of progress in one line."""
    stalls = [
        f"{probe.queue} was not served {_describe_time(history, probe.started_s)}"
        for probe in history.probes
        if probe.rounds < PROBE_ROUNDS
    ]
    refused = Counter(send.queue for send in history.sends if not send.message_id and _is_calm(history, send))
    stalls += [f"{queue}: {count} messages were not accepted, without a fault" for queue, count in refused.items()]
    calls = [call for call in history.calls if _is_calm(history, call)]
    failed = [call for call in calls if not call.is_done]
    if len(failed) > FAILED_SHARE * len(calls):
        stalls.append(f"{len(failed)} of {len(calls)} calls failed without a fault, the first with {failed[0].error}")
    last_s = max((fault.ended_s for fault in history.faults), default=0.0)
    probed = {probe.queue for probe in history.probes if probe.must_deliver and probe.started_s >= last_s}
    unproven = {send.queue for send in history.sends} - probed
    return stalls + [f"{queue} was not probed at the end" for queue in sorted(unproven)]


def _is_calm(history: History, call: Call | Send) -> bool:
    return not any(
        one.started_s <= call.ended_s and call.started_s <= one.ended_s + RECOVERY_S for one in history.faults
    )


def _describe_time(history: History, at_s: float) -> str:
    during = (f'during "{fault.name}"' for fault in history.faults if fault.started_s <= at_s <= fault.ended_s)
    return next(during, "while there was no fault")
