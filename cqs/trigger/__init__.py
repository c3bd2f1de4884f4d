"""A queue calls a function, as an event source mapping of AWS Lambda does. This is an ordinary client of the server.

queue ◄──► source ◄──► poller ── event ──► functions: a callable, child processes, or a URL
           leases      batches ◄─ response ─
"""

from cqs.trigger.mapping import Mapping
from cqs.trigger.running import run_until_idle
from cqs.trigger.template import read_template

__all__ = ["Mapping", "read_template", "run_until_idle"]
