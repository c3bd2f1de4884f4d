"""Retried sends on PostgreSQL, where a crash is a takeover."""

from tests.contract.store.retries_suite import DurableRetryContract
from tests.support.needs import needs

pytestmark = needs("pg_ctlcluster")


class TestRetries(DurableRetryContract):
    pass
