"""Where the term goes while two servers can't reach each other, over an hour of a manual clock."""

import asyncio
from types import SimpleNamespace

import pytest

from cqs.api.forwarding.partition import IDLE_S, PartitionWatch
from cqs.api.forwarding.peers import TROUBLE_S, Peers
from cqs.store.interface import PairServer


class Pair:
    """Stands in for the clock, the database and the probes. Server 0 is active at first."""

    def __init__(self):
        self.now_s, self.active, self.handovers = 0, 0, []
        self.problem, self.is_fit, self.old = "", True, None
        facts = {"is_idle": False, "is_wanted": False, "is_store_reached": True, "takeovers": 0}
        self.elections = [SimpleNamespace(hand_over_requested=asyncio.Event(), **facts) for _ in range(2)]
        self.peers = [Peers(one, self, False, 60) for one in self.elections]
        self.watches = [PartitionWatch(*parts, self) for parts in zip(self.elections, self.peers, strict=True)]

    def monotonic_s(self):
        return self.now_s

    def describe(self, number, viewer):
        one = self.elections[number]
        news = {} if number == self.old else {"is_idle": one.is_idle, "is_wanted": one.is_wanted}
        roles = {"is_active": number == self.active, "is_me": number == viewer, "is_fit": self.is_fit}
        return PairServer(name=str(number), addresses=("http://unused",), **roles, **news)

    def run(self, seconds, is_called):
        for _ in range(seconds):
            self.now_s += 1
            for number in range(2):
                self.watches[number].is_called = is_called(number)
                self.step(number)

    def step(self, number):
        election, peers = self.elections[number], self.peers[number]
        election.servers = [self.describe(one, number) for one in range(2)]
        election.renewed_s, election.takeovers = self.now_s, len(self.handovers)
        peers.follow_election()
        (link,) = peers._links.values()
        link.problem, link.failed_s = self.problem, link.failed_s if link.problem else self.now_s
        if number != self.old:
            self.watches[number].check(is_serving=number == self.active, is_holding=False)
        if election.hand_over_requested.is_set():
            election.hand_over_requested.clear()
            self.active = 1 - number
            self.handovers.append(self.now_s)


@pytest.fixture
def pair():
    pair = Pair()
    pair.problem = "no answer in time"
    return pair


@pytest.mark.parametrize(("called", "handovers"), [((), 0), ((0,), 0), ((0, 1), 0), ((1,), 1)])
def test_the_term_moves_only_if_the_standby_alone_is_called(pair, called, handovers):
    pair.run(3_600, called.__contains__)

    assert len(pair.handovers) == handovers
    assert bool(pair.peers[1 - pair.active].explain_cut_off()) == bool(called)


@pytest.mark.parametrize(("name", "value"), [("old", 0), ("old", 1), ("is_fit", False), ("problem", "")])
def test_it_stays_beside_an_old_version_an_unfit_standby_or_one_that_can_forward(pair, name, value):
    setattr(pair, name, value)

    pair.run(600, lambda number: number == 1)

    assert not pair.handovers


@pytest.mark.parametrize("pause_s", [5, 20, 60])
def test_rare_calls_to_both_in_turn_do_not_keep_it_moving(pair, pause_s):
    pair.run(3_600, lambda number: pair.now_s % (2 * pause_s) == number * pause_s)

    assert len(pair.handovers) <= 2


def test_it_follows_clients_ever_more_slowly_until_the_partition_ends(pair):
    pair.run(600, lambda number: number != pair.active)
    terms_s = [end - start for start, end in zip([0, *pair.handovers], pair.handovers, strict=False)]
    assert terms_s == pytest.approx([*IDLE_S, IDLE_S[-1], IDLE_S[-1]], abs=2)

    pair.problem = ""
    pair.run(5, lambda _: True)
    pair.problem = "no answer in time"
    pair.run(6, lambda number: number != pair.active)
    assert len(pair.handovers) == 6


def test_forwarded_calls_are_given_up_when_probes_keep_failing(pair):
    pair.run(1, lambda _: True)
    (link,), aborted = pair.peers[1]._links.values(), []
    link.abort_unanswered = lambda: aborted.append(pair.now_s)

    pair.run(20, lambda _: True)

    assert aborted[0] == link.failed_s + TROUBLE_S + 1
