"""The route table: every page and action, with its path, handler and permission. Nothing else is served."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from aiohttp import web

from cqs.errors import CqsError

from .actions import (
    change_password,
    change_policy,
    change_settings,
    create_queue,
    drain_node,
    log_in,
    log_out,
    manage_history,
    manage_keys,
    manage_redis,
    manage_tenants,
    manage_topics,
    manage_trusts,
    manage_users,
    pause_queue,
    publish,
    redrive,
    remove_queues,
    resend_message,
    selected_messages,
    send_messages,
    sign_in,
    stop_move,
    undo,
)
from .context import ActionResult, RequestContext
from .forms.message import FORM_BYTES_MAX
from .forms.parse import SMALL_BYTES_MAX, Form
from .forms.queue import SETTINGS_BYTES_MAX
from .security.roles import MANAGE, VIEW
from .views import (
    changes,
    chart,
    confirm,
    consumers,
    dead_letters,
    login,
    message,
    message_tables,
    messages,
    moves,
    new_queue,
    nodes,
    notices,
    overview,
    password,
    pause,
    policy,
    queue,
    queues,
    redis_servers,
    reports,
    search,
    send,
    settings,
    tenants,
    topic_history,
    topics,
    users,
    workers,
)
from .views.redrive import confirm as confirm_redrive

Show = Callable[[RequestContext], Awaitable[web.StreamResponse]]
Act = Callable[[RequestContext, Form], Awaitable[ActionResult | web.StreamResponse]]
Retry = Callable[[RequestContext, Form, CqsError], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class Page:
    """Describes a GET route, which changes nothing. The viewer's role must have `permission`; if that is None, no login
    is needed."""

    path: str
    show: Show
    permission: str | None = VIEW
    reads_messages: bool = False
    """Whether the handler reads messages, and so must wait for room in the server's memory budget."""


@dataclass(frozen=True, slots=True)
class Action:
    """Describes a POST route, which needs the session's token. The change log records it under `name`, which is also
    its permission unless another is given. A failure is shown by `retry` with everything that was entered, or else on
    the page that the user came from."""

    path: str
    act: Act
    name: str
    retry: Retry | None = None
    permission: str | None = ""
    bytes_max: int = SMALL_BYTES_MAX
    is_logged: bool = True
    """Whether the action is written to the change log automatically. Previews are not, and logins and logouts write
    their own lines."""
    reads_messages: bool = False

    @property
    def needs(self) -> str | None:
        """Returns the permission that the action needs, or None if it needs no login."""
        return self.name if self.permission == "" else self.permission


LOGIN_BYTES_MAX = 20_000
"""The size limit of the login form, which anybody may send. It holds a user, a password, and a URL to continue to."""
_QUEUE = "/q/{account}/{queue}"
_TOPIC = "/t/{account}/{topic}"
_HISTORY = _TOPIC + "/history"
_USER = "/users/{user}"

ROUTES: tuple[Page | Action, ...] = (
    Action("/undo/{number}", undo.act, "Undo", permission="DeleteMessage"),
    Page("/notices", notices.show),
    Page("/login", login.show, permission=None),
    Action("/login", log_in.act, "LogIn", login.retry, permission=None, bytes_max=LOGIN_BYTES_MAX, is_logged=False),
    Action("/log-out", log_out.here, "LogOut", permission=VIEW, is_logged=False),
    Action("/log-out-everywhere", log_out.everywhere, "LogOutEverywhere", permission=VIEW, is_logged=False),
    Page("/password", password.show),
    Action("/password", change_password.act, "ChangePassword", password.retry, VIEW, is_logged=False),
    Page("/", overview.show),
    Page("/find", queues.suggest),
    Page("/search", search.show, "GetMessage", reads_messages=True),
    Page("/queues", queues.show),
    Page("/queues.csv", queues.download_csv),
    Page("/queues.toml", queues.download_toml),
    Page("/queues/new", new_queue.show),
    Page("/queues/sure", confirm.show),
    Action("/queues/create", create_queue.act, "CreateQueue", new_queue.retry),
    Action("/queues/purge", remove_queues.purge, "PurgeQueue"),
    Action("/queues/delete", remove_queues.delete, "DeleteQueue"),
    Page(_QUEUE, queue.show),
    Page(_QUEUE + "/chart", chart.show_queue),
    Page("/chart", chart.show_node),
    Page(_QUEUE + "/pause", pause.confirm, "PauseQueue"),
    Action(_QUEUE + "/pause", pause_queue.pause, "PauseQueue"),
    Action(_QUEUE + "/resume", pause_queue.resume, "ResumeQueue"),
    Page(_QUEUE + "/settings", settings.show),
    Action(
        _QUEUE + "/settings", change_settings.act, "SetQueueAttributes", settings.retry, bytes_max=SETTINGS_BYTES_MAX
    ),
    Page(_QUEUE + "/policy", policy.show),
    Action(_QUEUE + "/policy/try", policy.check_access, "TestPolicy", permission=VIEW, is_logged=False),
    Action(_QUEUE + "/policy/check", policy.check, "CheckPolicy", permission=VIEW, is_logged=False),
    Action(_QUEUE + "/policy", change_policy.save, "SetQueuePolicy", policy.retry, "SetQueueAttributes"),
    Action(_QUEUE + "/policy/add", change_policy.add, "AddPermission", policy.retry),
    Action(_QUEUE + "/policy/remove", change_policy.remove, "RemovePermission", policy.retry),
    Page(_QUEUE + "/tenants", tenants.show_all),
    Page(_QUEUE + "/tenant", tenants.show),
    Action(_QUEUE + "/tenant", manage_tenants.set_limits, "SetTenant", tenants.retry),
    Action(_QUEUE + "/tenant/pause", manage_tenants.set_paused, "SetTenant"),
    Page(_QUEUE + "/tenant/purge", tenants.confirm_purge, "PurgeZone"),
    Action(_QUEUE + "/tenant/purge", manage_tenants.purge, "PurgeZone"),
    Page(_QUEUE + "/consumers", consumers.show),
    Page(_QUEUE + "/workers", workers.show, reads_messages=True),
    Page(_QUEUE + "/messages", messages.show, reads_messages=True),
    Page(_QUEUE + "/messages.csv", message_tables.download_csv, reads_messages=True),
    Action(
        _QUEUE + "/messages/chosen",
        selected_messages.act,
        "ChangeMessages",
        permission="DeleteMessage",
        reads_messages=True,
    ),
    Page(_QUEUE + "/messages/{message}", message.show, reads_messages=True),
    Page(_QUEUE + "/messages/{message}/body", message.download_body, reads_messages=True),
    Page(_QUEUE + "/messages/{message}/journal", message.show_journal),
    Page(_QUEUE + "/messages/{message}/edit", send.edit, "ResendMessage", reads_messages=True),
    Action(
        _QUEUE + "/messages/{message}/edit",
        resend_message.act,
        "ResendMessage",
        send.retry,
        bytes_max=FORM_BYTES_MAX,
        reads_messages=True,
    ),
    Page(_QUEUE + "/send", send.show, "SendMessage"),
    Action(_QUEUE + "/send", send_messages.act, "SendMessage", send.retry, bytes_max=FORM_BYTES_MAX),
    Page(_QUEUE + "/dead-letters", dead_letters.show, reads_messages=True),
    Page(_QUEUE + "/archive", dead_letters.show, reads_messages=True),
    Page(_QUEUE + "/dead-letters.csv", message_tables.download_dead_letters_csv, reads_messages=True),
    Page(_QUEUE + "/redrive", confirm_redrive, "StartMessageMoveTask", reads_messages=True),
    Action(_QUEUE + "/redrive", redrive.act, "StartMessageMoveTask", reads_messages=True),
    Page("/topics", topics.show_all, "ListTopics"),
    Action("/topics", manage_topics.create, "CreateTopic", topics.show_all),
    Page(_TOPIC, topics.show),
    Action(_TOPIC, manage_topics.subscribe, "Subscribe", topics.show, bytes_max=FORM_BYTES_MAX),
    Page(_TOPIC + "/subscription", topics.show_subscription),
    Action(
        _TOPIC + "/subscription",
        manage_topics.set_filter,
        "SetSubscriptionAttributes",
        topics.show_subscription,
        bytes_max=FORM_BYTES_MAX,
    ),
    Page(_TOPIC + "/unsubscribe", topics.confirm_unsubscribe, "Unsubscribe"),
    Action(_TOPIC + "/unsubscribe", manage_topics.unsubscribe, "Unsubscribe", topics.confirm_unsubscribe),
    Action(_TOPIC + "/ask", manage_topics.ask_again, "Subscribe"),
    Page(_TOPIC + "/kept", topics.show_kept, reads_messages=True),
    Action(_TOPIC + "/redrive", manage_topics.redrive, "RedriveSubscription"),
    Page(_HISTORY, topic_history.search, "PeekHistory", reads_messages=True),
    Page(_HISTORY + "/messages/{message}", topic_history.show_message, "PeekHistory", reads_messages=True),
    Page(_HISTORY + "/messages/{message}/body", topic_history.download_body, "PeekHistory", reads_messages=True),
    Page(_HISTORY + "/settings", topic_history.show_settings, "SetTopicAttributes"),
    Action(_HISTORY + "/settings", manage_history.keep, "SetTopicAttributes", topic_history.show_settings),
    Page(_HISTORY + "/end", topic_history.confirm_end, "SetTopicAttributes"),
    Action(_HISTORY + "/end", manage_history.end, "SetTopicAttributes"),
    Page(_TOPIC + "/replay", topic_history.confirm_replay, "ReplayHistory", reads_messages=True),
    Action(_TOPIC + "/replay", manage_history.replay, "ReplayHistory", topic_history.confirm_replay),
    Action(_TOPIC + "/resume", manage_topics.resume, "SetSubscriptionAttributes"),
    Page(_TOPIC + "/publish", topics.show_publish),
    Action(_TOPIC + "/publish", publish.act, "Publish", topics.show_publish, bytes_max=FORM_BYTES_MAX),
    Action(_TOPIC + "/match", publish.match, "Match", topics.show_publish, VIEW, FORM_BYTES_MAX, is_logged=False),
    Page(_TOPIC + "/delete", topics.confirm_delete, "DeleteTopic"),
    Action(_TOPIC + "/delete", manage_topics.delete, "DeleteTopic"),
    Page("/dead-letters", dead_letters.show_all),
    Page("/moves", moves.show_all),
    Page("/moves/task", moves.show_task),
    Action("/moves/task/stop", stop_move.task, "CancelMessageMoveTask"),
    Page("/nodes", nodes.show),
    Action("/node/drain", drain_node.drain, "DrainNode"),
    Action("/node/resume", drain_node.resume, "ResumeNode", permission="DrainNode"),
    Page("/nodes/redis/add", redis_servers.show_add, "AddRedisServer"),
    Action("/nodes/redis/add", manage_redis.add, "AddRedisServer", redis_servers.retry_add),
    Page("/nodes/redis/remove", redis_servers.confirm_remove, "RemoveRedisServer"),
    Action("/nodes/redis/remove", manage_redis.remove, "RemoveRedisServer"),
    Page("/users", users.show_all, MANAGE),
    Action("/users/add", manage_users.add, "AddUser", users.retry_add, MANAGE),
    Page(_USER, users.show, MANAGE),
    Action(_USER + "/password", manage_users.set_password, "SetPassword", users.retry, MANAGE),
    Action(_USER + "/role", manage_users.set_role, "SetRole", users.retry, MANAGE),
    Action(_USER + "/policy", manage_users.set_policy, "SetUserPolicy", users.retry, MANAGE, SETTINGS_BYTES_MAX),
    Action(_USER + "/enabled", manage_users.set_enabled, "SetUserEnabled", users.retry, MANAGE),
    Action(_USER + "/drop", manage_users.drop, "DropUser", users.retry, MANAGE),
    Action(_USER + "/trusts/add", manage_trusts.add, "AddTrust", users.retry, MANAGE, SETTINGS_BYTES_MAX),
    Action(_USER + "/trusts/drop", manage_trusts.drop, "DropTrust", users.retry, MANAGE),
    Action(_USER + "/keys/add", manage_keys.add, "AddKey", users.retry, MANAGE),
    Action(_USER + "/keys/enabled", manage_keys.set_enabled, "SetKeyEnabled", users.retry, MANAGE),
    Page(_USER + "/keys/drop", users.confirm_drop_key, MANAGE),
    Action(_USER + "/keys/drop", manage_keys.drop, "DropKey", users.confirm_drop_key, MANAGE),
    Page("/changes", changes.show, MANAGE),
    Page("/changes.csv", changes.download_csv, MANAGE),
    Page("/changes.jsonl", changes.download_jsonl, MANAGE),
    Page("/reports", reports.show_all),
    Page("/report-files/{name:.+}", reports.raw),
    Page("/reports/{name:.+}", reports.show),
)
PROVIDER_ROUTES = (
    Page("/login/provider", sign_in.start, permission=None),
    Page(sign_in.CALLBACK, sign_in.finish, permission=None),
)
"""The routes that only a console with a provider has. They start a session although they are GETs, as OpenID Connect
requires; the flow's state protects them."""
