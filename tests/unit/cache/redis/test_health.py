"""What is made of a provider's INFO."""

import pytest

from cqs.cache.redis.health import Unfit, check_fit, is_short, is_volatile, why_full

HIDDEN = {"redis_version": "7.4.0", "role": "master", "run_id": "abc", "used_memory": "1000"}


def test_a_server_that_hides_its_memory_limit_is_used_unless_it_says_that_it_evicts_any_key():
    check_fit(HIDDEN)

    assert not (is_short(HIDDEN) or why_full(HIDDEN))
    with pytest.raises(Unfit, match="allkeys-lru"):
        check_fit(HIDDEN | {"maxmemory_policy": "allkeys-lru"})


@pytest.mark.parametrize(("limit", "expected"), [({}, True), ({"maxmemory": "1"}, True), ({"maxmemory": "0"}, False)])
def test_keys_keep_their_expiry_on_a_server_without_a_limit_which_older_versions_use_too(limit, expected):
    fields = HIDDEN | limit | {"maxmemory_policy": "volatile-lru"}

    check_fit(fields)

    assert is_volatile(fields) is expected
