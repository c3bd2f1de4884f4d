"""What is made of a provider's INFO."""

import pytest

from cqs.cache.redis.health import Unfit, check_fit, is_short, why_full

HIDDEN = {"redis_version": "7.4.0", "role": "master", "used_memory": "1000"}


def test_a_server_that_hides_its_memory_limit_is_used_unless_it_says_that_it_evicts():
    check_fit(HIDDEN)

    assert not (is_short(HIDDEN) or why_full(HIDDEN))
    with pytest.raises(Unfit, match="volatile-lru"):
        check_fit(HIDDEN | {"maxmemory_policy": "volatile-lru"})
