"""Turns a synthetic workload into a plan of queues and topics, and a schedule of sends. Both have the same form as
those made from recorded traffic, so the same code plays them."""

from __future__ import annotations

import random
from collections.abc import Iterator
from itertools import islice, product

from cqs.events import Definition
from spark_jobs.replay.plan import Call, Copy, Entry, Plan, QueuePlan, Receivers, TopicPlan
from spark_jobs.workload import Workload, tenant_rates


def plan_workload(load: Workload, run: str, label: str = "") -> Plan:
    """Returns the queues and topics, named after the run and the `label`, which tells a run's workloads apart."""
    plan = Plan({}, idle_s=load.idle_s, drop_probability=load.drop_probability, is_paced=bool(load.send_rate))
    plan.has_serial_senders, plan.least_s = True, load.sending_ms / 1_000
    receivers = Receivers(
        load.receivers, load.wait_s, load.pause_ms, load.process_ms, load.quit_probability, load.has_workers
    )
    for number in range(load.queues):
        own, suffix = f"{run}-{label}{number}", ".fifo" * (load.is_fifo or number < load.fifo_queues)
        names = [f"{own}-{one}{suffix}" for one in range(load.listeners)] or [own + suffix]
        if load.listeners:
            plan.topics[own + suffix] = TopicPlan(names, name=own + suffix)
        for name in names:
            plan.queues[name] = QueuePlan(
                Definition(name, tags={"cqs:pool": "true"} if load.is_pool else {}),
                lease_ms=load.visibility_s * 1_000,
                receive_max=load.receive_max,
                is_consumed=not load.is_two_phase,
                receivers=receivers,
                name=name,
            )
    return plan


def generate_calls(load: Workload, plan: Plan, label: str, seed: int, task: int, tasks: int) -> list[Iterator[Call]]:
    """Returns the sends of each of one task's senders."""
    rng, gap_ms = random.Random(f"{seed} {task}"), 1_000 * load.senders / load.send_rate if load.send_rate else 0.0

    def generate(number: int, target: str, place: int) -> Iterator[Call]:
        sender, topic = f"s{label}{number}-{place}", target * bool(plan.topics)
        copies = [Copy(name, 0) for name in (plan.topics[topic].queues if topic else [target])]
        first_ms = load.ramp_ms * place + gap_ms * (place + number / load.queues) / load.senders
        for index in range(load.messages):
            group = "g" * target.endswith(".fifo")
            if load.tenants:
                group = f"t{rng.choices(range(load.tenants), cum_weights=tenant_rates(load.tenants))[0]}"
            entry = Entry(index, load.bytes, copies, group=group, sender=sender)
            yield Call(round(first_ms + index * gap_ms), [entry], topic)

    senders = islice(product(enumerate(plan.topics or plan.queues), range(load.senders)), task, None, tasks)
    return [generate(number, target, place) for (number, target), place in senders]
