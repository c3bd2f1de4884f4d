"""Console users and the permissions of their roles.

    permission                        read_only   operator   administrator
    view queues and messages              x           x            x
    send, delete, purge, settings                     x            x
    users, keys, change log, Redis servers                     x

Administrators of the server's own account see every account; all others see only their own. Unless the server
is open, a Deny in a queue's policy holds here too. On an open server, anyone on this machine is an anonymous
administrator until a user has a password.
"""

import msgspec

from cqs.auth.authorize import check_not_denied
from cqs.config.sign_in import Grant
from cqs.errors import AccessDenied, QueueDoesNotExist
from cqs.model.action_table import is_in_role
from cqs.model.identity import Caller, Circumstances, Role, User
from cqs.model.queue import Queue
from cqs.model.topic import INTERNAL_ACCOUNTS

VIEW = "ListQueues"
"""The permission to look at pages, which every role has."""
MANAGE = "ManageUsers"
"""Permission for what no API caller can do: users, keys, and reading the change log."""
LOCAL = "local"
"""The name shown for the anonymous administrator."""


class Viewer(msgspec.Struct, frozen=True, kw_only=True):
    """Identifies who is using the console, and decides what they may see and do. `account` is their own, and `user` is
    "" if nobody is logged in."""

    account: str
    role: Role
    user: str = ""
    user_id: str = ""
    is_everywhere: bool = False
    """Whether the viewer may see all accounts."""

    @property
    def name(self) -> str:
        return self.user or LOCAL

    def caller(self, account: str = "") -> Caller:
        """Returns the corresponding caller for the service."""
        return Caller(account=account or self.account, user=self.user, user_id=self.user_id, role=self.role)

    def may(self, permission: str) -> bool:
        """Returns whether the role has the permission, whatever a queue's policy says."""
        if permission == MANAGE:
            return self.role is Role.ADMINISTRATOR
        return is_in_role(self.role, permission)

    def sees(self, account: str) -> bool:
        return (self.is_everywhere and account not in INTERNAL_ACCOUNTS) or account == self.account

    def check(self, permission: str) -> None:
        """Raises AccessDenied unless the role has the permission."""
        if not self.may(permission):
            raise AccessDenied(f"Your role ({self.role.value.replace('_', ' ')}) does not allow {permission}.")

    def check_queue(self, permission: str, queue: Queue, circumstances: Circumstances | None) -> None:
        """Checks that the viewer has the permission on the queue. `circumstances` is None on a server that applies
        no policy. Raises AccessDenied, or QueueDoesNotExist if the viewer may not know about the queue."""
        if not self.sees(queue.account):
            raise QueueDoesNotExist
        self.check(permission)
        if circumstances is not None and queue.settings.policy:
            caller = msgspec.structs.replace(self.caller(), circumstances=circumstances)
            check_not_denied(caller, permission, queue)


def local_viewer(account: str) -> Viewer:
    """Returns the anonymous administrator: whoever uses this machine, while there is no password."""
    return Viewer(account=account, role=Role.ADMINISTRATOR, is_everywhere=True)


def make_viewer(user: User, home: str) -> Viewer:
    """Returns the viewer for the logged-in user; `home` is the server's own account."""
    return make_named_viewer(user.name, user.user_id, user, home)


def make_named_viewer(name: str, user_id: str, rights: User | Grant, home: str) -> Viewer:
    """Returns the viewer with this name, and with the role and account of `rights`."""
    return Viewer(
        account=rights.account,
        role=rights.role,
        user=name,
        user_id=user_id,
        is_everywhere=rights.role is Role.ADMINISTRATOR and rights.account == home,
    )
