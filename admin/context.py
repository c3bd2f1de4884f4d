"""The request context: one request with its user and session, passed to every page and action."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple
from urllib.parse import urlsplit

from aiohttp import web

from cqs.errors import AccessDenied, QueueDoesNotExist
from cqs.model.identity import Circumstances
from cqs.model.queue import Queue, QueueName
from cqs.telemetry.changes.notes import Change

from .console import Console
from .queries.dead_letters import is_archive
from .render import return_paths
from .render.links import DOTS_MARK, PREFIX, Links, read_base_path
from .render.refusal import Refusal, showing
from .security.forwarded import client_address, is_secure, read_forwarded
from .security.people import find_logouts
from .security.roles import Viewer, make_viewer
from .security.session import Flash, Session
from .state.notices import Notice
from .state.user_names import UserNames

QUERY_LENGTH_MAX = 2_000


class ActionResult(NamedTuple):
    """Tells what an action has done, and which page comes next. `path`: where to redirect; `key`: the ID and secret of
    a new access key, for the next page only. The change log gets `log_items`; without them, what the service has noted
    (`cqs.telemetry.changes.notes`); without that, `target` and `detail`."""

    text: str
    path: str
    target: str = ""
    detail: str = ""
    key: tuple[str, str] = ("", "")
    log_items: Sequence[Change] = ()
    is_warning: bool = False
    """Whether the action did less than was asked."""


@dataclass(frozen=True)
class RequestContext:
    """Gives a handler its request, session and user, checks that user's permissions, and renders the page."""

    request: web.BaseRequest
    parts: Mapping[str, str]
    """The named parts of the path."""
    console: Console
    session: Session
    viewer: Viewer
    is_locked: bool
    """Whether a login is required. If not, only this machine has access."""
    is_logged_in: bool = True
    flash: Flash | None = None
    refusal: Refusal | None = None
    """Why the form of this request was refused."""

    @property
    def now_ms(self) -> int:
        return self.console.engine.clock.now_ms()

    @property
    def path_user(self) -> str:
        """Returns the name of the user in the path, or "" if it has none."""
        return self.parts.get("user", "").removeprefix(DOTS_MARK)

    @cached_property
    def account(self) -> str:
        """Returns the account being viewed: from the path or the query, else the viewer's own; never one that the
        viewer may not see."""
        wanted = self.parts.get("account") or self.query("account")
        return wanted if wanted and self.viewer.sees(wanted) else self.viewer.account

    @cached_property
    def links(self) -> Links:
        base = read_base_path(self.request, is_forwarded_trusted=self.console.about.is_forwarded_trusted)
        return Links(base, self.console.assets, self.account, self.viewer.account)

    @property
    def is_refresh(self) -> bool:
        """Returns whether an open page's script made this request, to update the part of the page that changes."""
        return self.request.headers.get("HX-Request") == "true"

    @property
    def is_cross_site(self) -> bool:
        """Returns whether the browser comes from another site, and so withholds the session's cookie."""
        return self.request.headers.get("Sec-Fetch-Site") == "cross-site"

    @property
    def is_secure(self) -> bool:
        """Returns whether the browser appears to have come over TLS. Used only for links and cookies, which affect only
        that browser."""
        about = self.console.about
        is_forwarded = about.is_forwarded_trusted and read_forwarded(self.request, "X-Forwarded-Proto") == "https"
        return is_forwarded or is_secure(self.request, about.proxies)

    @property
    def endpoint(self) -> str:
        """Returns the server's URL for API clients, as the browser sees it."""
        host = self.request.headers.get("Host", "localhost")
        return self.console.about.public_url or f"{'https' if self.is_secure else 'http'}://{host}"

    @cached_property
    def address(self) -> str:
        """Returns the client's address, as far as known."""
        return client_address(self.request, self.console.about.proxies)

    @property
    def circumstances(self) -> Circumstances:
        """Returns what the conditions of a policy may refer to."""
        return Circumstances(
            now_ms=self.now_ms,
            source_ip=self.address or None,
            is_secure=is_secure(self.request, self.console.about.proxies),
            user_agent=self.request.headers.get("User-Agent"),
        )

    def query(self, name: str, default: str = "") -> str:
        """Returns a value of the query string, truncated to QUERY_LENGTH_MAX."""
        return self.request.query.get(name, default)[:QUERY_LENGTH_MAX]

    def number(self, name: str, default: int, low: int, high: int) -> int:
        """Returns a number in the query string; the default if it is invalid or out of range."""
        text = self.query(name)
        is_fine = text.isascii() and text.isdigit() and len(text) < 19
        return int(text) if is_fine and low <= int(text) <= high else default

    def path_number(self, part: str) -> int:
        """Returns a part of the path as a number, or 0 if it is not one."""
        text = self.parts[part]
        return int(text) if text.isascii() and text.isdigit() and len(text) < 19 else 0

    def queue(self, permission: str) -> Queue:
        """Returns the queue in the path. Raises QueueDoesNotExist, AccessDenied."""
        return self.queue_named(QueueName(self.parts["account"], self.parts["queue"]), permission)

    def queue_named(self, name: QueueName, permission: str) -> Queue:
        """Returns the queue, if the viewer has this permission on it. Raises QueueDoesNotExist, AccessDenied."""
        if not self.viewer.sees(name.account):
            raise QueueDoesNotExist
        queue = self.console.engine.registry.find(name)
        self.authorize(permission, queue)
        return queue

    def find_arn(self, name: QueueName) -> str:
        """Returns the ARN of a queue, which need not exist."""
        engine = self.console.engine
        queue = engine.registry.get(name)
        return queue.arn if queue else f"arn:aws:sqs:{engine.tuning.region}:{name.account}:{name.name}"

    def may_on_queue(self, permission: str, queue: Queue) -> bool:
        """Returns whether the viewer may do this to a queue of an account that they see."""
        try:
            self.authorize(permission, queue)
        except AccessDenied:
            return False
        return True

    def authorize(self, permission: str, queue: Queue) -> None:
        """Checks that the viewer has this permission on the queue. Raises QueueDoesNotExist, AccessDenied."""
        self.viewer.check_queue(permission, queue, None if self.console.about.is_open else self.circumstances)

    async def reauthorize(self) -> RequestContext:
        """Returns this context with the user's current permissions, for work done after the response. Raises
        AccessDenied if the user has since been deleted or disabled, or all sessions of the user were ended,
        StoreUnavailable."""
        if not self.viewer.user:
            return self
        identities = await self.console.accounts.identities()
        ended = AccessDenied(f"All sessions of {self.viewer.user} have since been ended, so it was not done.")
        if self.session.grant:
            if find_logouts(identities, self.viewer.user_id).sessions > self.session.user_sessions:
                raise ended
            return self
        user = next((one for one in identities.users if one.user_id == self.viewer.user_id and one.is_enabled), None)
        if user is None:
            raise AccessDenied(f"{self.viewer.user} has since been deleted or disabled, so it was not done.")
        if user.sessions != self.session.user_sessions:
            raise ended
        return replace(self, viewer=make_viewer(user, self.console.about.home))

    async def names(self) -> UserNames:
        """Returns user names by the ID under which they send and receive. Raises StoreUnavailable."""
        console = self.console
        identities = await console.accounts.identities()
        return await console.known_users.read_names(identities, console.change_log, self.viewer.sees)

    @property
    def is_server_account(self) -> bool:
        """Returns whether the viewer belongs to the server's own account: other accounts may not see the nodes."""
        return self.viewer.account == self.console.about.home

    def check_server_account(self) -> None:
        """Raises AccessDenied unless the viewer belongs to the server's own account."""
        if not self.is_server_account:
            raise AccessDenied(f"Only users of the server's own account ({self.console.about.home}) may do this.")

    def may(self, permission: str) -> bool:
        """Returns whether the viewer's role has the permission, so that a template can offer the action. The server
        checks again when it is done."""
        return self.viewer.may(permission)

    def find_letters_page(self, queue: Queue) -> str:
        """Returns the name of the queue's page on which messages are found and sent back."""
        return "archive" if is_archive(self.console.engine, queue) else "dead-letters"

    def here(self, path: str = "", /, **changes: object) -> str:
        """Returns the URL of this page, or of another with the same query, with some values changed; "" removes a
        value."""
        query: dict[str, object] = {name: self.request.query.getall(name) for name in self.request.query}
        for name, value in changes.items():
            query.pop(name, None)
            if value not in ("", None):
                query[name] = value
        return self.links.to(path or self.request.rel_url.raw_path.removeprefix(PREFIX), query)

    @property
    def came_from(self) -> str:
        """The URL of the console's page that led here, if it has a query to keep; otherwise ""."""
        try:
            before = urlsplit(self.request.query.get(return_paths.FIELD) or self.request.headers.get("Referer", ""))
        except ValueError:
            return ""
        url = f"{before.path}?{before.query}"
        is_other = before.path != urlsplit(self.here()).path
        return url if before.query and is_other and self.links.is_ours(url) else ""

    def page(self, template: str, *, status: int = 200, **values: object) -> web.Response:
        """Renders the page or, for a refresh, only the part that changes. The header X-CQS-Console tells the page's
        script that the response is the console's, and not a proxy's."""
        everything = {
            **values,
            "context": self,
            "links": self.links,
            "now_ms": self.now_ms,
            "about": self.console.about,
        }
        templates = self.console.templates
        flash = self.flash or Flash("")
        with showing(self.refusal or Refusal(flash.problems, flash.typed)):
            text = templates.live(template, everything) if self.is_refresh else templates.page(template, everything)
        body = text.encode(errors="backslashreplace")
        named = {"X-CQS-Console": "1"}
        return web.Response(body=body, status=status, headers=named, content_type="text/html", charset="utf-8")

    @property
    def notices(self) -> list[Notice]:
        """Returns the changes in the account being viewed that can be undone, or have just ended."""
        return self.console.pending_changes.notices.list_shown(self.account) if self.is_logged_in else []

    @property
    def worker(self) -> str:
        """Returns the name of the worker that answers, or "" if the node has only one process."""
        return self.console.engine.workers.name

    @property
    def csrf(self) -> str:
        """Returns the CSRF token that this session's forms must carry."""
        return self.console.sessions.token(self.session)

    @property
    def theme(self) -> str:
        """Returns "light" or "dark" if the user has chosen one, or "" for the system's setting."""
        chosen = self.request.cookies.get("cqs_theme", "")
        return chosen if chosen in ("light", "dark") else ""
