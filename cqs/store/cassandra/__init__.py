"""The durable store of a cluster: messages in a Cassandra ring, used by any number of nodes at once.

    CassandraStore ─ messages, leases ─► WriteBatcher ─► Scheduler ─► Session ─► DirectWriter, or else driver ─► ring

store.py composes the parts and is what the service sees; schema.cql explains the tables. driver/ talks to the driver,
dedup/ deduplicates FIFO sends, and statements.py has the CQL.
"""

from cqs.store.cassandra.options import Options
from cqs.store.cassandra.store import CassandraStore

__all__ = ["CassandraStore", "Options"]
