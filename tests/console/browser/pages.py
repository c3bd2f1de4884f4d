"""The paths of all pages of the console, for the tests that visit each."""

from cqs.admin.routes import ROUTES, Page
from tests.console.browser.eye import Eye
from tests.console.browser.world import ACCOUNT

_NO_PAGES = (
    "/find",
    "/chart",
    "/notices",
    ".csv",
    ".toml",
    ".jsonl",
    "/body",
    "/login",
    "/report-files/{name:.+}",
)
PATHS = [route.path for route in ROUTES if isinstance(route, Page) and not route.path.endswith(_NO_PAGES)]
MORE = (
    "/queues?q=team3&kind=standard&full=1&sort=-oldest&rows=compact",
    "/queues?q=nothing-has-this-name",
    "/queues/sure?do=delete&chosen=orders&chosen=hostile",
    f"/q/{ACCOUNT}/orders/messages?state=in_flight",
    f"/q/{ACCOUNT}/orders/messages?state=delayed",
    f"/q/{ACCOUNT}/orders/messages?text=order&json=customer.name",
    f"/q/{ACCOUNT}/orders-dead/dead-letters",
    f"/q/{ACCOUNT}/orders-dead/redrive?from=orders&without=error",
    f"/q/{ACCOUNT}/ledger.fifo",
    f"/q/{ACCOUNT}/ledger.fifo/settings",
    f"/q/{ACCOUNT}/ledger.fifo/send",
    f"/q/{ACCOUNT}/jobs",
    f"/q/{ACCOUNT}/jobs/tenants",
    f"/q/{ACCOUNT}/jobs/workers",
    f"/q/{ACCOUNT}/jobs/consumers",
    f"/q/{ACCOUNT}/jobs/tenant?tenant=acme",
    f"/q/{ACCOUNT}/jobs/tenant/purge?tenant=acme",
    f"/q/{ACCOUNT}/jobs/pause",
    f"/q/{ACCOUNT}/hostile",
    f"/q/{ACCOUNT}/hostile/messages",
    f"/q/{ACCOUNT}/hostile/settings",
)


def concrete(path: str, message: str) -> str:
    """Returns the path with real names filled in; "" if there is no such thing."""
    if "{user}" in path or path == "/moves/task":
        return ""
    values = {
        "{account}": ACCOUNT,
        "{queue}": "orders",
        "{topic}": "events",
        "{message}": message,
        "{name:.+}": "audit.html",
    }
    for name, value in values.items():
        path = path.replace(name, value)
    return path


def first_message(eye: Eye) -> str:
    """Returns the id of a message in `orders`."""
    page = eye.open(f"/q/{ACCOUNT}/orders/messages")
    return str(page.locator("input[name=chosen]").first.get_attribute("value"))


def list_paths(eye: Eye) -> dict[str, str]:
    """Returns the paths of all pages, by the names of their screenshots."""
    message = first_message(eye)
    change = eye.open(f"/t/{ACCOUNT}/events").get_by_role("link", name="Change", exact=True).first
    paths = {"subscription": str(change.get_attribute("href")).removeprefix("/ADMIN")}
    paths["kept"] = paths["subscription"].replace("/subscription", "/kept")
    paths["unsubscribe"] = paths["subscription"].replace("/subscription", "/unsubscribe")
    for path in filter(None, (*(concrete(one, message) for one in PATHS), *MORE)):
        name = path.split("?")[0].strip("/").replace("/", "-").replace(message, "message").replace(f"q-{ACCOUNT}-", "")
        variant = path.partition("?")[2].replace("=", "-").replace("&", "-")[:40]
        paths[f"{name or 'overview'}{'-' + variant if variant else ''}"] = path
    return paths
