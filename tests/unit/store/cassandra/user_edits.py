"""A fake table of identities in two data centres, and the contract for users that are edited in both."""

from collections import defaultdict
from types import SimpleNamespace

import msgspec
import pytest
from argon2 import PasswordHasher
from msgspec.structs import replace

from cqs.auth.accounts import Accounts
from cqs.auth.credentials import Credentials
from cqs.auth.encryption import Cipher
from cqs.auth.passwords import Passwords
from cqs.model.identity import DEFAULT_ACCOUNT, Role, User
from cqs.model.trusts import build_trust
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.identity import REALM, CassandraIdentities
from cqs.testing.clock import ManualClock

OLD, NEW = "the old password", "the new password"
POLICY = '{"Statement": [{"Effect": "Allow", "Action": "sqs:SendMessage", "Resource": "*"}]}'
VISITS = {
    "logout": lambda accounts: accounts.end_session("bob", "sid", 1 << 60),
    "logout everywhere": lambda accounts: accounts.end_sessions("bob"),
    "login": lambda accounts: accounts.user_with_password("bob", OLD),
}


class Table:
    """A session with only the table of identities, and no concurrent writers."""

    def __init__(self):
        self.rows, self.versions = defaultdict(lambda: [None, None]), {}

    async def read(self, statement, values):
        if statement is cql.IDENTITIES_VERSION:
            return [(self.versions.get(values[0]),)]
        return [(self.rows[values][1],)] if values in self.rows else []

    async def all(self, statement, values, profile):
        found = [key for key in sorted(self.rows) if key[:2] == values[:2] and values[2] <= key[2] < values[3]]
        return [(key[2], *self.rows[key]) for key in found]

    async def decide(self, writes):
        for write in writes:
            key, cells = write.values[:3], write.values[3:]
            if write.statement is cql.COUNT_IDENTITIES:
                self.versions[key[1]] = key[0]
            elif write.statement is cql.DROP_IDENTITIES:
                for found in [one for one in self.rows if one[:2] == key]:
                    del self.rows[found]
            elif cells:
                self.rows[key][-len(cells) :] = cells
            else:
                self.rows.pop(key, None)
        return SimpleNamespace(is_applied=True)


class Side:
    """A data centre's session, which keeps its copy in a partition of its own. All sides log their writes in `log`."""

    def __init__(self, session, name, log):
        self._session, self.datacenter, self._log = session, name, log
        self.store, cipher, clock = CassandraIdentities(self), Cipher([b"k" * 32]), ManualClock()
        passwords = Passwords(PasswordHasher(time_cost=2, memory_cost=8, parallelism=1))
        self.accounts = Accounts(self.store, cipher, passwords, clock, Credentials(self.store, cipher, clock))

    def _place(self, values):
        return tuple(self.datacenter if one == REALM else one for one in values)

    async def read(self, statement, values):
        return await self._session.read(statement, self._place(values))

    async def all(self, statement, values, profile):
        return await self._session.all(statement, self._place(values), profile)

    async def decide(self, writes):
        self._log.append(writes[1:])
        return await self._apply(writes)

    async def _apply(self, writes):
        return await self._session.decide([cql.Write(one.statement, self._place(one.values)) for one in writes])

    async def meet(self):
        """Repeats all writes in their order, so the last of each cell wins. The version stays."""
        version = await self.store.identities_version() or None
        for writes in self._log:
            assert (await self._apply([cql.Write(cql.COUNT_IDENTITIES, (version, REALM, version)), *writes])).is_applied
        return await self.find()

    async def find(self):
        return next(iter((await self.store.identities()).users), None)

    async def save_as_older_version(self, user):
        values = REALM, "user", user.name, user.account, msgspec.json.encode(user).decode()
        self._log.append([cql.Write(cql.SAVE_IDENTITY, values)])
        await self.meet()


async def create_again(accounts):
    await accounts.drop_user("bob")
    await accounts.add_user("bob", DEFAULT_ACCOUNT, Role.READ_ONLY, NEW)


async def restrict(accounts):
    await accounts.set_password("bob", "")
    await accounts.set_policy("bob", POLICY)


def trust(*subjects):
    return build_trust("kubernetes", "cqs", subjects)


REVOCATIONS = {
    "disable": lambda accounts: accounts.set_user_enabled("bob", False),
    "demote": lambda accounts: accounts.set_role("bob", Role.READ_ONLY),
    "password": lambda accounts: accounts.set_password("bob", NEW),
    "delete": lambda accounts: accounts.drop_user("bob"),
    "create again": create_again,
    "restrict": restrict,
}


def without_counters(user):
    return user and replace(user, version=0, sessions=0, ended=())


class PartedUsersContract:
    """A subclass defines the fixture `session`."""

    @pytest.fixture(params=["this version", "older version"])
    async def sides(self, session, request):
        """Both know bob, whose hash a login renews."""
        log = []
        one, two = (Side(session, f"{name} {request.node.name}", log) for name in ("dc1", "dc2"))
        await one.accounts.add_account(DEFAULT_ACCOUNT)
        outdated = PasswordHasher(time_cost=1, memory_cost=8, parallelism=1).hash(OLD)
        save = one.store.save_user if request.param == "this version" else one.save_as_older_version
        await save(one.accounts.build_user("bob", DEFAULT_ACCOUNT, Role.OPERATOR, outdated))
        await two.meet()
        return one, two

    @pytest.mark.parametrize("visit", VISITS)
    @pytest.mark.parametrize("revocation", REVOCATIONS)
    async def test_a_visit_undoes_no_revocation(self, sides, revocation, visit):
        one, two = sides
        await REVOCATIONS[revocation](one.accounts)
        await VISITS[visit](two.accounts)
        expected = await one.find()
        if revocation in ("disable", "demote"):
            expected = replace(expected, password_hash=(await two.find()).password_hash)

        assert await one.meet() == await two.meet()
        assert without_counters(await two.find()) == without_counters(expected)
        if expected:
            await two.accounts.end_sessions("bob")
            assert without_counters(await one.meet()) == without_counters(expected)

    async def test_the_later_change_of_each_field_wins(self, sides):
        one, two = sides
        await one.accounts.set_password("bob", "an earlier password")
        await two.accounts.set_password("bob", NEW)
        await one.accounts.set_role("bob", Role.READ_ONLY)
        await one.meet()

        assert (await one.accounts.user_with_password("bob", NEW)).role is Role.READ_ONLY

    @pytest.mark.parametrize("is_removed_first", [False, True])
    @pytest.mark.parametrize("other", [VISITS["logout"], lambda accounts: accounts.add_trust("bob", trust("c"))])
    async def test_a_removed_trust_does_not_come_back(self, sides, other, is_removed_first):
        one, two = sides
        await two.accounts.add_trust("bob", trust("a", "b"))
        await one.meet()
        steps = [one.accounts.drop_trust("bob", "kubernetes", "", ["a"]), other(two.accounts)]
        for step in steps if is_removed_first else steps[::-1]:
            await step

        assert (await one.meet()).trusts == (await two.meet()).trusts == (trust("b"),)
        await one.accounts.add_trust("bob", trust("a"))
        await two.accounts.end_sessions("bob")
        assert (await two.meet()).trusts == (trust("a", "b"),)

    async def test_a_former_accounts_trust_does_not_follow_a_user_that_moved(self, sides):
        one, two = sides
        bob = await one.meet()
        await one.accounts.add_account("222222222222")
        assert await one.store.save_user(replace(bob, account="222222222222", version=bob.version + 1))
        await two.accounts.add_trust("bob", trust("a"))

        assert (await one.meet()).trusts == ()

    async def test_a_policy_wins_over_what_would_get_around_it(self, sides):
        one, two = sides
        await restrict(one.accounts)
        await two.accounts.set_password("bob", NEW)
        await two.accounts.set_role("bob", Role.ADMINISTRATOR)

        user = await two.meet()

        assert (bool(user.policy), user.password_hash, user.role) == (True, "", Role.READ_ONLY)

    async def test_sessions_end_only_if_both_sides_wrote(self, sides):
        one, two = sides
        await one.accounts.end_session("bob", "a", 1 << 60)
        assert (await two.meet()).sessions == 0

        await one.accounts.end_session("bob", "b", 1 << 60)
        await two.accounts.end_session("bob", "c", 1 << 60)
        assert (await two.meet()).sessions > 0

    @pytest.mark.parametrize("revocation", ["disable", "delete", "create again"])
    async def test_a_change_that_began_before_they_met_is_refused(self, sides, revocation):
        one, two = sides
        await two.accounts.end_sessions("bob")
        await REVOCATIONS[revocation](one.accounts)
        stale = replace(await two.find(), version=2)
        await two.meet()

        assert not await two.store.save_user(stale)
        assert not await two.store.save_all(await two.store.identities_version(), [stale])

    async def test_an_older_version_reads_and_changes_the_user(self, sides):
        one, _ = sides
        await one.accounts.set_role("bob", Role.READ_ONLY)
        ((text,),) = await one.read(cql.FIND_IDENTITY, (REALM, "user", "bob"))
        user = msgspec.json.decode(text, type=User)
        assert user == await one.find()

        await one.save_as_older_version(replace(user, role=Role.OPERATOR, version=2))
        await one.accounts.end_sessions("bob")

        assert await one.find() == replace(user, role=Role.OPERATOR, version=3, sessions=2)

    @pytest.mark.parametrize("change", [VISITS["login"], REVOCATIONS["password"], REVOCATIONS["delete"]])
    async def test_no_copy_of_a_former_hash_stays(self, sides, change):
        one, _ = sides
        former = (await one.find()).password_hash

        await change(one.accounts)

        assert former not in str([await one.store._read_all(kind) for kind in ("user", "user edit")])

    @pytest.mark.parametrize("is_visited", [False, True])
    @pytest.mark.parametrize("disabling", [0, 1])
    async def test_a_user_that_both_sides_created_stays_disabled(self, sides, disabling, is_visited):
        """Both create it when a new users file reaches them while they are parted."""
        one, two = sides
        await one.accounts.drop_user("bob")
        await two.meet()
        for side in sides:
            await side.accounts.add_user("bob", DEFAULT_ACCOUNT, Role.OPERATOR, NEW)
        await sides[disabling].accounts.set_user_enabled("bob", False)
        if is_visited:
            await sides[1 - disabling].accounts.end_sessions("bob")

        assert not (await one.meet()).is_enabled
        await one.accounts.set_user_enabled("bob", True)
        assert (await two.meet()).is_enabled

    @pytest.mark.parametrize("is_moved_first", [False, True])
    async def test_a_former_accounts_password_does_not_follow_a_user_that_moved(self, sides, is_moved_first):
        one, two = sides
        bob = await one.meet()
        await one.accounts.add_account("222222222222")
        steps = [(one, {"account": "222222222222"}), (two, {"password_hash": NEW, "sessions": bob.sessions + 1})]
        for side, fields in steps if is_moved_first else steps[::-1]:
            assert await side.store.save_user(msgspec.structs.replace(bob, version=bob.version + 1, **fields))

        merged = await one.meet()
        assert (merged.account, merged.password_hash) == ("222222222222", "")
