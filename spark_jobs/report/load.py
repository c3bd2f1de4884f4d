"""The report's account of the load: what was asked for, what the clients achieved, and the faults they injected."""

from collections.abc import Mapping, Sequence

from cqs.util.plural import plural
from spark_jobs.report.html import bullets, facts, fold, number, table
from spark_jobs.report.sources import view_section
from spark_jobs.views import CLIENTS, Load
from spark_jobs.workload import Workload

_JEPSEN = (
    "The categories of Jepsen's total-queue checker. Attempts: messages that a client tried to send. Ok: acknowledged "
    "and received. Recovered: received, although the send got no answer. A repeated send counts as duplicated."
)


def describe_cut(load: Load | None) -> str:
    """Says that only a part of the workload was played, or returns "" if all of it was."""
    if load is None or load.workload is None or not load.uncut:
        return ""
    return f"The workload was cut to {load.workload.total:,} of {load.uncut:,} messages by --messages; 0 plays all."


def render_load(load: Load | None, faults: Sequence[str]) -> str:
    """Renders the workload, the rates that it achieved, and the descriptions of the injected `faults`."""
    body = ""
    if load is not None:
        asked = _describe_workload(load.workload) if load.workload else {"workload": "recorded sends, played again"}
        achieved = {
            "sends acknowledged": _describe_rate(load.sent, load.sending_s),
            "deliveries": _describe_rate(load.received, load.receiving_s),
        }
        body += facts(asked | {plural(len(load.endpoints), "endpoint"): ", ".join(load.endpoints)})
        body += f"<h3>Achieved, as the clients saw it</h3>{facts(achieved)}"
    body += f"<h3>Injected faults</h3>{bullets(faults)}" if faults else ""
    return fold("Workload", body) if body else ""


def render_jepsen(counts: Mapping[str, int]) -> str:
    """Renders the counts of Jepsen's total-queue checker, or "" without any."""
    if not counts:
        return ""
    return view_section(
        "Jepsen's counts", CLIENTS, f"<p>{_JEPSEN}</p>{table({name: name for name in counts}, [counts])}"
    )


def _describe_workload(load: Workload) -> dict[str, str]:
    rate = f"{number(load.send_rate * load.queues)} messages/s in all, {number(load.send_rate)} per queue"
    groups = f", with {_counted(load.tenants, 'message group')}" if load.tenants else ""
    groups += ", as pools" * load.is_pool + f"; each a topic with {load.listeners:,} queues" * bool(load.listeners)
    groups += "".join(f"; {name} = {value}" for name, value in load.tags.items())
    ramp = f"; the senders start {number(load.ramp_ms / 1_000)} s apart" if load.ramp_ms else ""
    receives = (
        f"up to {_counted(load.receive_max, 'message')} a call, visibility timeout {load.visibility_s:,} s, "
        f"{load.process_ms:,} ms of work before a delete{'; only after the last send' if load.is_two_phase else ''}"
    )
    fifo = load.queues if load.is_fifo else load.fifo_queues
    kinds = {"standard": load.queues - fifo, "FIFO": fifo}
    return {
        "workload": load.name,
        "queues": " and ".join(f"{count:,} {kind}" for kind, count in kinds.items() if count) + groups,
        "clients": f"{_counted(load.senders, 'sender')} and {_counted(load.receivers, 'receiver')} per queue",
        "messages": f"{load.total:,}, each of {_counted(load.bytes, 'byte')}",
        "receives": receives if load.receivers else "none",
        "rate asked for": (rate if load.send_rate else "as fast as possible") + ramp,
    }


def _describe_rate(count: int, seconds: float) -> str:
    return f"{count:,} in {number(seconds)} s: {number(count / seconds)} messages/s" if seconds > 0 else f"{count:,}"


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {plural(count, noun)}"
