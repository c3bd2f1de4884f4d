"""Shortens untrusted text, and shows the characters in it that a reader would not see."""

import unicodedata

_INVISIBLE = {"Cc", "Cf", "Co", "Cs", "Zl", "Zp"}


def visible(text: str) -> str:
    """Returns the text with invisible characters made visible, so that no text looks like another: control characters,
    directional marks, private-use and unpaired ones become ⟨U+202E⟩. Line ends and tabs stay."""
    if text.isascii() and text.isprintable():
        return text
    return "".join(
        f"⟨U+{ord(one):04X}⟩" if unicodedata.category(one) in _INVISIBLE and one not in "\n\r\t" else one
        for one in text
    )


def cut(text: str, length: int) -> str:
    """Shortens the text to at most `length` characters."""
    return text if len(text) <= length else text[: length - 1] + "…"


def excerpt(text: str, length: int) -> str:
    """Shortens the text to at most `length` characters, and makes the invisible ones among them visible."""
    return cut(visible(text[: length + 1]), length)
