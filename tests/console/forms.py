"""Reads the fields of the console's forms as a browser would send them."""

import re
from html import unescape

from tests.console.desk import Desk, Seen

_FIELD = re.compile(r'<(input|textarea|select)([^>]* name="([^"]+)"[^>]*)>(?:(.*?)</\1>)?', re.DOTALL)


def read_fields(page: Seen, action: str) -> dict[str, list[str]]:
    """What a browser would send for the untouched form."""
    return _read(page.text.partition(f'action="/ADMIN{action}"')[2].partition("</form>")[0])


def read_all_fields(page: Seen) -> dict[str, list[str]]:
    """Returns the fields of all of the page's forms that post."""
    return _read("".join(re.findall(r'<form method="post".*?</form>', page.text, re.DOTALL)))


def _read(form: str) -> dict[str, list[str]]:
    fields: dict[str, list[str]] = {}
    for tag, attributes, name, content in _FIELD.findall(form):
        if tag == "textarea":
            value = re.sub(r"\r\n?|\n", "\r\n", content.removeprefix("\n"))
        elif tag == "select":
            value = (re.findall(r'value="([^"]*)" selected', content) or re.findall(r'value="([^"]*)"', content))[0]
        elif "checkbox" not in attributes or " checked" in attributes:
            value = re.sub(r"[\r\n]", "", re.findall(r'value="([^"]*)"', attributes)[0])
        else:
            continue
        fields.setdefault(name, []).append(unescape(value))
    return fields


def read_problems(page: Seen) -> dict[str, str]:
    """Returns the errors beside the page's fields, and checks that each field refers to its error and the first has the
    focus."""
    problems = {name: unescape(text) for name, text in re.findall(r'"field-error" id="e-([^"]+)">([^<]*)', page.text)}
    marked = re.findall(r'aria-invalid="true"( autofocus)? aria-describedby="e-([^" ]+)', page.text)
    assert [(bool(focus), name) for focus, name in marked] == [(not at, name) for at, name in enumerate(problems)]
    return problems


async def open_form(desk: Desk, path: str) -> dict[str, list[str]]:
    return read_fields(await desk.get(path), path)


def read_form(page, marker):
    """Returns the hidden fields of the form whose tag has the marker."""
    (form,) = re.findall(rf"<form[^>]*{marker}.*?</form>", page.text, re.DOTALL)
    fields = {}
    for name, value in re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', form):
        fields.setdefault(name, []).append(unescape(value))
    return fields
