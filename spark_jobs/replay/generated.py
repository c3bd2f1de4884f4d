"""Turns a synthetic workload into a plan of queues and topics, and a schedule of sends. Both have the same form as
those made from recorded traffic, so the same code plays them."""

import random
from collections.abc import Iterator
from itertools import islice, product

from cqs.events import Definition
from spark_jobs.replay.plan import Call, Copy, Entry, Plan, QueuePlan, Receivers, TopicPlan
from spark_jobs.workload import Workload, tenant_rates


def plan_workload(load: Workload, run: str, label: str = "") -> Plan:
    """Returns the queues and topics, named after the run and the `label`, which tells a run's workloads apart. For the
    run `r` and the label `a`, the queues are `r-a0`, `r-a1` and so on. If the workload has listeners, these are the
    names of topics, and the queues `r-a0-0`, `r-a0-1` and so on subscribe to `r-a0`."""
    plan = Plan(
        {},
        is_paced=load.send_rate != 0,
        has_serial_senders=True,
        drop_probability=load.drop_probability,
        least_s=load.sending_ms / 1_000,
        idle_s=load.idle_s,
    )
    for number in range(load.queues):
        stem = f"{run}-{label}{number}"
        suffix = ".fifo" if load.is_fifo or number < load.fifo_queues else ""
        if load.listeners:
            names = [f"{stem}-{listener}{suffix}" for listener in range(load.listeners)]
            plan.topics[stem + suffix] = TopicPlan(names, name=stem + suffix)
        else:
            names = [stem + suffix]
        plan.queues |= {name: _plan_queue(load, name) for name in names}
    return plan


def generate_calls(load: Workload, plan: Plan, label: str, seed: int, task: int, tasks: int) -> list[Iterator[Call]]:
    """Returns the sends of each sender that belongs to this Spark task. Each target, which is a topic or a queue, has
    `load.senders` senders, and all senders are dealt out to the tasks in turn."""
    rng = random.Random(f"{seed} {task}")
    interval_ms = 1_000 * load.senders / load.send_rate if load.send_rate else 0.0

    def generate(target_number: int, target: str, sender_number: int) -> Iterator[Call]:
        sender = f"s{label}{target_number}-{sender_number}"
        topic, queues = (target, plan.topics[target].queues) if plan.topics else ("", [target])
        copies = [Copy(name, delay_ms=0) for name in queues]
        # The senders of all targets are spread evenly over the interval, so that they do not send in bursts.
        stagger_ms = interval_ms * (sender_number + target_number / load.queues) / load.senders
        first_ms = load.ramp_ms * sender_number + stagger_ms
        for index in range(load.messages):
            entry = Entry(index, load.bytes, copies, group=_choose_group(load, target, rng), sender=sender)
            yield Call(round(first_ms + index * interval_ms), [entry], topic)

    targets = enumerate(plan.topics or plan.queues)
    own_senders = islice(product(targets, range(load.senders)), task, None, tasks)
    return [generate(target_number, target, sender_number) for (target_number, target), sender_number in own_senders]


def _plan_queue(load: Workload, name: str) -> QueuePlan:
    return QueuePlan(
        Definition(name, tags=load.tags | ({"cqs:pool": "true"} if load.is_pool else {})),
        lease_ms=load.visibility_s * 1_000,
        receive_max=load.receive_max,
        is_consumed=not load.is_two_phase,
        receivers=Receivers(
            load.receivers, load.wait_s, load.pause_ms, load.process_ms, load.quit_probability, load.has_workers
        ),
        name=name,
    )


def _choose_group(load: Workload, target: str, rng: random.Random) -> str:
    """Returns a message's group: a random tenant if the workload has tenants, or else a FIFO target's only group."""
    if load.tenants:
        (tenant,) = rng.choices(range(load.tenants), cum_weights=tenant_rates(load.tenants))
        return f"t{tenant}"
    return "g" if target.endswith(".fifo") else ""
