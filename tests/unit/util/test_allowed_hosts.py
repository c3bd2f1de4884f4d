"""Only texts are judged here: nothing is resolved or called."""

import pytest

from cqs.util.allowed_hosts import AllowedHosts

PUBLIC = "93.184.215.14"
INTERNAL = [
    *("127.0.0.1", "0.0.0.0", "10.1.2.3", "172.16.0.1", "192.168.0.1", "100.64.0.1", "169.254.0.1", "224.0.0.1"),
    *("::1", "::", "fe80::1", "fe80::1%1", "fd00::1", "fec0::1", "ff0e::1", "::127.0.0.1"),
    *("::ffff:10.1.2.3", "64:ff9b::a01:203", "2002:a01:203::1"),
]


@pytest.mark.parametrize(
    ("entry", "allowed", "refused"),
    [
        ("Hooks.test", ["hooks.test", "HOOKS.test."], ["a.hooks.test", "hooks.test.evil.test", PUBLIC]),
        ("*.hooks.test", ["a.hooks.test", "a.b.hooks.test"], ["hooks.test", "evilhooks.test", "*.hooks.test"]),
        ("*", ["any.test", "app", PUBLIC], [*INTERNAL, "2130706433", "0x7f000001", "127.1", "0177.0.0.1", ""]),
        ("10.0.0.0/8", ["10.1.2.3", "::ffff:10.1.2.3"], ["11.0.0.1", "app"]),
        ("localhost", ["localhost", "127.0.0.2", "::1"], ["0.0.0.0", "10.1.2.3", "localhost.test"]),
    ],
)
def test_a_host_must_be_listed(entry, allowed, refused):
    assert list(filter(AllowedHosts([entry]).allows_host, allowed + refused)) == allowed
    assert not any(map(AllowedHosts().allows_host, allowed))


def test_a_name_leads_only_to_public_addresses_and_listed_networks():
    addresses = [PUBLIC, *INTERNAL, "2130706433"]

    assert list(filter(AllowedHosts(["*"]).allows_address, addresses)) == [PUBLIC]
    assert list(filter(AllowedHosts(["app", "172.16.0.0/12"]).allows_address, addresses)) == [PUBLIC, "172.16.0.1"]


@pytest.mark.parametrize("entry", ["http://hooks.test", "hooks.test:80", "10.0.0.1/8", "a*.test", "127.1"])
def test_a_bad_entry_is_refused(entry):
    with pytest.raises(ValueError):
        AllowedHosts([entry])
