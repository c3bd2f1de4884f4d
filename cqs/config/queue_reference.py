"""Prints docs/reference/queue-options.md."""

from cqs.model.options.table import ATTRIBUTES, TAGS, Fits, Option
from cqs.model.pool import Pool
from cqs.model.queue import Settings
from cqs.model.sharding.sla import Sla

_HEAD = """# Queue options

`make docs` writes this page. The attributes are those of SQS. The tags that begin with `cqs:` are
[extensions](extensions.md), and have no effect with `--strict`. `cqs set` shows and changes both.
All numbers are whole, except that of `cqs:rate`.

| name | value | default | queues | meaning |
|---|---|---|---|---|
"""


def as_markdown() -> str:
    return _HEAD + "".join(_write_row(one) for one in (*ATTRIBUTES.values(), *TAGS.values()))


def _write_row(one: Option) -> str:
    defaults = {Fits.POOLS: Pool(), Fits.AUTOSCALED: Sla()}.get(one.fits, Settings())
    default = one.kind.write(getattr(defaults, one.field)) if hasattr(defaults, one.field) else ""
    allowed = f"{one.kind.low} to {one.kind.high} {one.kind.unit}" if one.kind.unit else one.kind.allowed
    return f"| `{one.name}` | {allowed} | {default} | {one.fits} | {one.help} |\n"


if __name__ == "__main__":
    print(as_markdown(), end="")
