"""Names the users behind the ids under which messages are sent and received, also after a user has been deleted.

The store forgets a deleted user. Its name is then known from this node's memory, or from the line that the deletion has
left in the change log.
"""

from collections.abc import Callable
from dataclasses import dataclass

from cachetools import LRUCache

from cqs.auth.accounts import DELETION
from cqs.model.identity import Identities
from cqs.telemetry.changes.log import ChangeLog, ChangeQuery

DELETED_MAX = 1_000


@dataclass(frozen=True, slots=True)
class UserNames:
    """Holds the names of the users that one viewer may see, by their ids."""

    by_id: dict[str, str]

    def get(self, sender_id: str | None) -> str:
        """Returns the user's name, followed by the subject if the id is `USERID:SUBJECT`; "" if it is unknown."""
        user_id, _, subject = (sender_id or "").partition(":")
        name = self.by_id.get(user_id, "")
        return f"{name} as {subject}" if name and subject else name

    def __contains__(self, sender_id: str) -> bool:
        return bool(self.get(sender_id))


class KnownUsers:
    """Remembers the present users and the last DELETED_MAX deleted ones. Belongs to one event loop."""

    def __init__(self) -> None:
        self._version = -1
        self._present: dict[str, tuple[str, str]] = {}
        self._deleted = LRUCache[str, tuple[str, str]](DELETED_MAX)
        """Like `_present`, each user's account and name by its id."""

    async def read_names(self, identities: Identities, log: ChangeLog, sees: Callable[[str], bool]) -> UserNames:
        """Returns the names in the accounts that the viewer `sees`. It searches the log only if the identities have
        changed. Raises StoreUnavailable."""
        if identities.version != self._version:
            lines, _ = await log.find(ChangeQuery(text="deleted, keys;"), DELETED_MAX)
            for line in reversed(lines):
                if not line.error and (found := DELETION.fullmatch(line.detail)):
                    self._deleted[found["id"]] = found["account"], line.target
            present = {user.user_id: (user.account, user.name) for user in identities.users}
            self._deleted.update({key: user for key, user in self._present.items() if key not in present})
            self._version, self._present = identities.version, present
        deleted = {key: f"{name} (deleted)" for key, (account, name) in self._deleted.items() if sees(account)}
        return UserNames(deleted | {user.user_id: user.name for user in identities.users if sees(user.account)})
