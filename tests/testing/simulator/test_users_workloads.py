"""The simulator takes what users' clients do: they send equal commands, and hold leases that outlast a run."""

import msgspec
import pytest
from planting import around, like, with_habits

from matchengine import Machine, timer
from matchengine.testing.simulator import Plan, run
from matchengine.testing.simulator.clients import SimulatedClient, Ticket
from matchengine.testing.simulator.time_lapse import SKIPS
from tiers import ci

SECOND_NS = 10**9
GUIDES_STEPS = 3000


class Sum(Machine[int, int]):
    total: int = 0

    def execute(self, number):
        self.total += number
        return self.total


class Ones:
    queries = 1
    machine = Sum

    def command(self, _chance, _client, _number, _known):
        return b"1"

    def read(self, machine, _query):
        return machine.total


@pytest.mark.parametrize("is_overloaded", [False, True])
def test_equal_commands_break_no_rule(monkeypatch, is_overloaded):
    with_habits(like(is_overloaded=is_overloaded, burst=40, think_us=60_000))(monkeypatch)
    result = run(Plan(seed=2, steps=1500, nodes=3, faults=()), Ones())
    assert result.failure is None
    assert result.counts["gathered"]
    assert bool(result.counts.get("refused for overload")) is is_overloaded
    assert SKIPS not in result.counts


def send_twice(original, client):
    original(client)
    if client.submitted == 1:
        client._session.driver.add(b"1", Ticket(1, b"1", client.context.timeline.now))


def answer_twice(original, client, ticket, sequence, answer):
    original(client, ticket, sequence, answer)
    original(client, ticket, sequence, answer)


@pytest.mark.parametrize(
    ("method", "bug", "text"), [("submit", send_twice, "again"), ("_tell", answer_twice, "only an equal one")]
)
def test_a_doubled_or_lost_command_is_found_among_equal_ones(monkeypatch, method, bug, text):
    around(SimulatedClient, method, bug)(monkeypatch)
    failure = run(Plan(seed=1, steps=1500, nodes=3, faults=()), Ones()).failure
    assert failure.invariant == "exactly once"
    assert text in failure.text


class Leases(Machine[str, None]):
    """A name takes a lease of a minute, and "" ends the leases that are over."""

    ends_ns: dict[str, int] = {}
    expired: int = 0
    checked_ns: int = 0

    def execute(self, name):
        now_ns = self.entry.appended_at
        if name:
            self.ends_ns[name] = now_ns + 60 * SECOND_NS
            return
        self.checked_ns = now_ns
        for each in [each for each, end_ns in self.ends_ns.items() if end_ns <= now_ns]:
            del self.ends_ns[each]
            self.expired += 1

    @timer
    def expiry(self):
        return (min(self.ends_ns.values()), "") if self.ends_ns else None


class PolledLeases(Leases):
    """Its timer does not tell when a lease ends."""

    @timer
    def expiry(self):
        return (self.checked_ns + SECOND_NS, "") if self.ends_ns else None


class Holders:
    """Each client renews a lease of its own, and takes some that it never renews."""

    queries = 1

    def __init__(self, machine):
        self.machine = machine
        self.reads = []

    def command(self, chance, client, number, known):
        self.reads.append(known or 0)
        return msgspec.json.encode(f"{client}-{number}" if chance.happens(0.3) else f"{client}")

    def read(self, machine, _query):
        self.last_read = machine
        return machine.expired


@pytest.mark.parametrize("machine", [Leases, PolledLeases])
@pytest.mark.parametrize("seed", [0, *ci([1, 2])])
def test_leases_of_a_minute_expire_under_the_guides_settings(machine, seed):
    workload = Holders(machine)
    assert run(Plan(seed=seed, steps=GUIDES_STEPS), workload).failure is None
    assert workload.last_read.expired
    assert not workload.last_read.ends_ns


def test_leases_also_expire_while_clients_work():
    workload = Holders(Leases)
    assert run(Plan(seed=0, steps=GUIDES_STEPS), workload).failure is None
    assert any(workload.reads)
