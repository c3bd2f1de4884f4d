"""A mistake in JSON has the same position and cause in every version of Python."""

import pytest

from cqs.config import load
from cqs.errors import ConfigError
from cqs.util.json_syntax import find_mistake


@pytest.mark.parametrize(
    ("text", "mistake"),
    [
        ('{\n  "kind": ["order"],\n}', "line 2, column 20: remove the trailing comma"),
        ('{\r  "ü": [1, ]\r}', "line 2, column 10: remove the trailing comma"),
        ('{\r\n"a": 1\r\n"b": 2}', "line 3, column 1: expecting ',' delimiter"),
        ("{'a': 1}", 'line 1, column 2: JSON needs straight double quotes (")'),
        ("{\n// why\n}", "line 2, column 1: JSON has no comments"),
        ('{"a":\xa01}', "line 1, column 6: a no-break space"),
        ('{"a": [1]\n\n', "line 1, column 10: it ends too early"),
        ('{"a": "b}', "line 1, column 7: unterminated string"),
        ('{"NaN": NaN}', "line 1, column 9: JSON has no NaN and no infinity"),
        ('{"a\\"NaN": ",]"}', ""),
        pytest.param("1" * 5_000, "", id="long number"),
    ],
)
def test_the_first_mistake_is_found(text, mistake):
    assert find_mistake(text) == mistake


@pytest.mark.parametrize(
    "text",
    [
        """[[queue]]\nname = "a"\nattributes.Policy = '{"a": 1,}'""",
        """[[topic]]\nname = "a"\n[[topic.subscription]]\nqueue = "b"\nfilter = '{"a": 1,}'""",
    ],
)
def test_a_policy_in_the_configuration_has_the_position_in_its_value(tmp_path, text):
    (tmp_path / "cqs.toml").write_text(text)

    with pytest.raises(ConfigError, match=r"'a'.*Policy is not valid JSON: line 1, column 8: remove the trailing"):
        load({}, {}, str(tmp_path / "cqs.toml"))
