"""Reduces an error of obstore, the S3 client, to one line without secrets, for the log and for /ready.

Such an error holds URLs and the whole response, in which a storage may repeat a token or a signature.
"""

from __future__ import annotations

import html
import re
from collections.abc import Mapping

REASON_CHARS_MAX = 600
_HIDDEN = "[hidden]"
_SECRET_NAME = re.compile(r"AWS_\w*(SECRET_ACCESS_KEY|TOKEN|KEY_BASE64)")
_ARN_OR_TOKEN = re.compile(r"(arn:[\w:/+=.@-]+|x-amz-[a-z-]+)|[\w+/=%-]{40,}")
"""Matches a possible token, or in group 1 an ARN or header name, which is kept. A role's secrets are in no variable, so
they are recognized by their length."""
_CAUSE = re.compile(
    r'message: "([^"]+)"|InvalidCertificate\((?:\s|Other\w*\()*(\w+)|(TimedOut|dns error|Tunnel\w+|ProxyAuth\w+)'
)
_REMEDIES = {
    "redirect without LOCATION|AuthorizationHeaderMalformed": "set AWS_REGION to the bucket's region",
    "RequestTimeTooSkewed": "correct this machine's clock",
    "InvalidHeaderValue": "remove the line break from the token's file or variable",
    "UnknownIssuer": "set AWS_CA_BUNDLE to a file with the authority of the storage's certificate",
    "CaUsedAsEndEntity": "give the storage a certificate without CA:TRUE",
    r"\((Tunnel|ProxyAuth)": "check HTTPS_PROXY and NO_PROXY",
}


def summarize(text: str, environ: Mapping[str, str]) -> str:
    """Returns the reason without secrets, followed by its remedy if one is known."""
    reason = _find_reason(text)
    remedy = next((f"; {remedy}" for pattern, remedy in _REMEDIES.items() if re.search(pattern, reason)), "")
    reason = re.sub(r"://(?:[^\s/]*@)?([^\s/?]*)\S*", r"://\1", reason)
    for name, value in environ.items():
        if value and _SECRET_NAME.fullmatch(name):
            reason = re.sub(rf"(?<!\w){re.escape(value)}(?!\w)", _HIDDEN, reason)
    reason = _ARN_OR_TOKEN.sub(lambda match: match[1] or _HIDDEN, reason)
    return "".join(filter(str.isprintable, " ".join(reason.split())))[:REASON_CHARS_MAX].rstrip(".") + remedy


def _find_reason(text: str) -> str:
    if code := re.search(r"<Code>([\w.]{1,64})</Code>", text) or re.search(r"status code: (\d{3}[A-Za-z ]*)", text):
        message = re.search(r"<Message>([^<]+)</Message>", text)
        who = "STS" if "performing POST" in text else "the storage"
        return f"{who} answered {code[1]}" + (f": {html.unescape(message[1])}" if message else "")
    reason = re.sub(r" in [\d.]+\w+(, after \d+ retries.*)? - ", " - ", text.partition("\n")[0])
    cause = _CAUSE.search(text)
    return reason.removeprefix("Generic S3 error: ") + (f" ({cause[1] or cause[2] or cause[3]})" if cause else "")
