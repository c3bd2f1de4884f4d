"""Scales a queue's rate and back-off to the speed of a replay."""

from cqs.model.flow import BACKOFF_MS_MAX, BACKOFF_MS_MIN, RATE_MAX, RATE_MIN
from cqs.model.options.table import BACKOFF, RATE
from spark_jobs.replay.plan import Plan, QueuePlan


def scale_flow(plan: Plan, queue: QueuePlan, speed: float) -> dict[str, str]:
    """Returns the queue's tags at that speed, and lets the plan wait for the messages that they hold back. Speed 0
    waits for nothing, so it has no rate and no back-off."""
    tags = dict(queue.definition.tags)
    if not speed:
        return {name: value for name, value in tags.items() if name not in (RATE.name, BACKOFF.name)}
    if rate := RATE.find(tags):
        rate = min(RATE_MAX, max(RATE_MIN, rate * speed))
        tags[RATE.name], plan.idle_s = f"{rate:f}".rstrip("0").rstrip("."), max(plan.idle_s, 2 / rate)
    if backoff := BACKOFF.find(tags):
        ends_ms = (min(BACKOFF_MS_MAX, max(BACKOFF_MS_MIN, one / speed)) for one in (backoff.min_ms, backoff.max_ms))
        tags[BACKOFF.name] = "-".join(f"{round(one / 1_000)}s" for one in ends_ms)
        queue.backoff = BACKOFF.find(tags)
    return tags
