"""The parts of `make test-all PART=…`. A test belongs to the first part whose pattern matches its id after `tests/`."""

import re

PARTS = {
    "drills-nodes": r"drills/test_drills\.py.*2 nodes",
    "drills-datacenters": r"drills/test_(datacenters|partition|replays|topics|webhooks)\.py",
    "drills-pair": r"drills/test_(pair|unnoticed)\.py",
    "drills-rings": r"drills/test_(rings|maintenance|repair_age|missed_repair|late_repair)\.py",
    "drills-overload": r"drills/test_overload\.py",
    "drills-delivery": r"drills/test_(delivery|lost_redis|rate|slow_fifo|slow_redis)\.py",
    "drills": r"drills/|soak/|crash/",
    "hosts": r"hosts/",
    "kubernetes": r"kubernetes/",
    "simulation": r"simulation/",
    "spark": r"spark/",
    "sdk-cluster": r"sdk/(behaviour/|clients/test_lost_answers).*[\[-]cluster",
    "sdk-postgres": r"sdk/(behaviour/|clients/test_lost_answers).*[\[-]postgres",
    "sdk": r"sdk/",
    "compat": r"compat/",
    "image": r"integration/test_built_image\.py",
    "integration-audits": r"integration/test_audit",
    "integration": r"integration/",
    "backends": r"contract/|property/",
    "lowest-versions": r"versions/.*lowest",
    "cassandra-versions": r"versions/test_cassandra",
    "newest-versions": r"versions/",
    "rest": r"",
}
SERIAL = ("drills-overload", "drills-delivery")
"""These parts run one test at a time. They compare the rates of different moments, which another cluster on the same
cores would decide."""


def count_workers(part: str | None) -> int:
    """Returns how many of the part's tests run at once."""
    return 1 if part in SERIAL else 4


def find_part(test_id: str) -> str:
    return next(name for name, pattern in PARTS.items() if re.match(pattern, test_id.removeprefix("tests/")))
