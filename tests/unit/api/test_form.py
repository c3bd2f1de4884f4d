"""Forms are read as the standard library reads them."""

from itertools import product
from urllib.parse import parse_qsl

import pytest

from cqs.api.errors import MalformedQueryString
from cqs.api.protocol.form import FIELDS_MAX, parse_form

PIECES = ["%", "=", "+", "_", " ", "\r", "\n", "3D", "%3d", "%25", "%26", "%2B", "%0A", "%00", "%C3", "%a9", "é", "z"]


def test_escapes_are_read_as_by_urllib():
    for pieces in product(PIECES, repeat=3):
        text = "a={}&&{}b".format(*["".join(pieces)] * 2)
        try:
            expected = dict(parse_qsl(text, keep_blank_values=True, errors="strict"))
        except UnicodeDecodeError:
            with pytest.raises(MalformedQueryString):
                parse_form(b"", text.encode())
        else:
            assert parse_form(b"", text.encode()) == expected


def test_a_lone_percent_sign_is_kept_among_escapes():
    for pieces in product(["%", "=", "41", "%41", "%3D", "z", "\n"], repeat=4):
        text = "a=" + "".join(pieces)

        assert parse_form(b"", text.encode()) == dict(parse_qsl(text))


def test_a_form_has_a_limited_number_of_fields():
    most = b"&".join([b"a=1"] * FIELDS_MAX)

    assert parse_form(b"", most) == {"a": "1"}
    with pytest.raises(MalformedQueryString):
        parse_form(b"", most + b"&a=1")
