"""How an audit reaches a keyspace of a guarded ring."""

from deploy.cluster.guardrails import PASSWORD_FILE, ROLE, SUPERUSER
from deploy.cluster.ring import Ring
from spark_jobs.stores.cassandra import Keyspace


def log_in(ring: Ring, name: str) -> Keyspace:
    return Keyspace(f"127.0.0.1:{ring.port}", name, ROLE, str(PASSWORD_FILE))


def log_in_unguarded(ring: Ring, name: str) -> Keyspace:
    """For Spark's connector, which needs ALLOW FILTERING."""
    (file := ring.folder / "password").write_text(SUPERUSER)
    return Keyspace(f"127.0.0.1:{ring.port}", name, SUPERUSER, str(file))
