"""TOML is read with any line ends, also the users file and a workload."""

import pytest

from cqs.util.toml import parse_toml


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_any_line_end_is_read_and_counted(end):
    assert parse_toml(f'# c{end}a = """x{end}y\\r"""{end}b = 1') == {"a": "x\ny\r", "b": 1}
    with pytest.raises(ValueError, match=r"line 2, .*put the value of b in quotes"):
        parse_toml(f"a = 1{end}b = word{end}")
