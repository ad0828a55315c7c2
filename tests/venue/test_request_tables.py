"""The rule of a batch of requests: each of them fares as it would as a command of its own."""

import sys
from collections import Counter
from random import Random

import pytest

from matchengine.errors import NewerVersionError
from matchengine.exchange.codec import unpack_answer
from matchengine.exchange.gateway_sessions import SessionAction, SessionChange, pack_changes
from matchengine.exchange.grants import pack_grants
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import (
    SessionCommand,
    SessionLimits,
    SessionMachine,
    SessionStatus,
    decode_answer,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.replication.sessions.deadlines import earliest_deadline, with_deadline
from matchengine.replication.sessions.envelopes import repair_time_envelope
from matchengine.replication.sessions.keyed import KEPT_NS, IdempotencyKey, with_key
from matchengine.replication.sessions.request_table import (
    NO_DEADLINE,
    NO_OWNER,
    RequestTable,
    parts_of,
    split_statuses,
    with_table,
)
from matchengine.util.answers import whole
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.server.instrument_rules import pack_instrument
from matchengine.venue.typed_commands import pack_commands

SESSION = 5
OK, LATE, KEY_USED = SessionStatus.OK, SessionStatus.LATE, SessionStatus.KEY_USED


class Request:
    def __init__(self, commands, number=None, made_ns=1, deadline_ns=NO_DEADLINE):
        self.commands = commands
        self.key = None if number is None else IdempotencyKey(number.to_bytes(16), made_ns)
        self.deadline_ns = deadline_ns


class Cluster:
    """One replica with the instrument ACME, the trader "t" of the account 1, and a claimed session of a gateway."""

    def __init__(self, limits=None, kernel=True):
        self.limits = limits
        self.machine = SessionMachine(RecordedExchange(kernel=kernel), limits)
        self.index = 0
        self.sequence = 0
        self.stamp = 10**18
        self.put(raise_levels_envelope(self.machine.newest_levels, 1))
        self.put(open_envelope("web", SESSION))
        claim = pack_changes([SessionChange(SessionAction.CLAIM, "fix")])
        for batch in (pack_instrument("ACME", "1", "1"), pack_grants("t", [(1, 1)], is_grant=True), claim):
            self.put(self.command(batch).envelope())

    def put(self, envelope):
        self.index += 1
        return decode_answer(self.machine.apply([Entry(self.index, 1, data=envelope, appended_at=self.stamp)])[0])

    def command(self, payload):
        self.sequence += 1
        return SessionCommand(SESSION, self.sequence, self.sequence - 1, payload)

    def packed(self, requests):
        commands = [command for request in requests for command in request.commands]
        find = self.machine.inner.engine.find_instrument
        return self.command(pack_commands(commands, find, has_key=True))

    def alone(self, request):
        """The status and the reports."""
        command = self.packed([request])
        if request.key:
            command = with_key(command, request.key)
        answer = self.put(with_deadline(command, request.deadline_ns).envelope())
        return answer.status, list(unpack_answer(whole(answer.payload))) if answer.status is OK else []

    def tabled(self, requests):
        keyed = [request for request in requests if request.key]
        table = RequestTable(
            [len(request.commands) for request in requests],
            [request.deadline_ns for request in requests],
            [request.key.name for request in keyed],
            [request.key.made_ns for request in keyed],
            [request.commands[0].account if request.commands else NO_OWNER for request in keyed],
        )
        return with_table(self.packed(requests), table)

    def together(self, requests):
        """The status and the reports of each."""
        statuses, answer = split_statuses(self.put(self.tabled(requests).envelope()).payload, len(requests))
        executed = [request for request, status in zip(requests, statuses, strict=True) if status == OK]
        wanted = parts_of([len(request.commands) for request in executed])
        parts = iter(self.machine.inner.partial_answers([whole(answer)], wanted, 2**30) if executed else ())
        return [(status, list(unpack_answer(next(parts))) if status == OK else []) for status in statuses]

    def restart(self):
        snapshot = list(self.machine.snapshot())
        self.machine = SessionMachine(RecordedExchange(), self.limits)
        self.machine.restore(snapshot)
        assert b"".join(self.machine.snapshot()) == b"".join(snapshot)


def order(account, name, side=pb.SIDE_BUY, quantity=1, **terms):
    terms |= {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "symbol": "ACME", "price": "10"}
    new = pb.NewOrder(text_id=f"o{name}", side=side, quantity=str(quantity), **terms)
    return pb.Command(account=account, new_order=new)


def some_commands(chance, number):
    account = chance.randint(1, 3)
    commands = []
    for place in range(chance.choice((0, 1, 1, 1, 2, 3))):
        side = chance.choice((pb.SIDE_BUY, pb.SIDE_SELL))
        plain = order(account, f"{number}.{place}", side, chance.randint(1, 4))
        iceberg = order(account, f"{number}.{place}", side, 4, display_quantity="2")
        cancel = pb.Command(account=account, conditions={"order_id": chance.randint(1, number + 1)}, cancel={})
        commands.append(chance.choice((plain, plain, iceberg, cancel)))
    trader = chance.choice(("", "", "t"))
    for command in commands:
        command.trader = trader
    if commands and chance.random() < 0.3:
        commands[0].session.CopyFrom(pb.GatewaySession(name="fix", epoch=chance.choice((1, 1, 2)), next_in=number))
        commands[0].session_commands = len(commands)
    return commands


def ids_and_reports(cluster):
    """The state without the texts of ids, which the exchange also learns from requests that it does not execute."""
    engine = cluster.machine.inner.engine
    return engine.totals(), [engine.account_sequence(account) for account in (1, 2, 3)], engine.gateway_sessions.all()


@pytest.mark.parametrize("has_keys", [True, False])
@pytest.mark.parametrize("seed", range(4))
def test_each_request_fares_as_it_would_alone(seed, has_keys):
    chance = Random(seed)
    # Some answers to whole batches are above the limit, but none to a single request.
    limits = SessionLimits(first_answer_bytes=1600)
    batched, single = Cluster(limits, kernel=bool(seed % 2)), Cluster(limits)
    sent, seen = [], Counter()
    for _ in range(30):
        requests = []
        for _ in range(chance.randint(1, 12)):
            deadline_ns = batched.stamp + chance.choice((-1, 0, 1, 1, 1, 1, 1, 1))
            earlier = chance.choice(sent) if has_keys and sent and chance.random() < 0.2 else None
            number = int.from_bytes(earlier.key.name) if earlier else len(sent)
            commands = earlier.commands if earlier else some_commands(chance, number)
            requests.append(Request(commands, number if has_keys else None, batched.stamp, deadline_ns))
            sent.append(requests[-1])
        for request, outcome in zip(requests, batched.together(requests), strict=True):
            seen[outcome[0]] += 1
            assert (batched.alone(request) if outcome[0] == KEY_USED else outcome) == single.alone(request)
        assert ids_and_reports(batched) == ids_and_reports(single)
        if chance.random() < 0.3:
            batched.restart()
    assert set(seen) == ({OK, LATE, KEY_USED} if has_keys else {OK, LATE})


def test_a_key_that_was_used_alone_is_not_executed_in_a_batch():
    cluster, request = Cluster(), Request([order(1, "a")], 1)
    first = cluster.alone(request)
    assert [status for status, _ in cluster.together([Request([order(1, "b")], 2), request])] == [OK, KEY_USED]
    assert cluster.alone(request) == first


def test_another_account_with_the_same_key_gets_its_own_answer():
    cluster = Cluster()
    mine, yours = Request([order(1, "a")], 1), Request([order(2, "a")], 1)
    (_, first), used = cluster.together([mine, yours])
    assert used == (KEY_USED, [])
    assert [report.account for report in cluster.alone(yours)[1]] == [2]
    assert cluster.alone(mine) == (OK, first)


def test_a_second_key_that_outlives_its_first_key_keeps_its_answer():
    cluster = Cluster()
    mine = Request([order(1, "a")], 1, cluster.stamp)
    yours = Request([order(2, "a")], 1, cluster.stamp)
    cluster.together([mine])
    cluster.stamp += KEPT_NS // 2
    first = cluster.alone(yours)
    cluster.stamp += KEPT_NS // 2 + 1
    cluster.together([Request([], 3, cluster.stamp)])
    assert cluster.machine.forgotten_ns
    assert cluster.together([yours]) == [(KEY_USED, [])]
    assert cluster.alone(yours) == first


@pytest.mark.parametrize("is_repaired", [False, True])
def test_the_keys_of_a_batch_are_forgotten_and_then_never_executed_again(is_repaired):
    cluster = Cluster()
    old = [Request([order(1, number)], number, cluster.stamp - number) for number in (1, 2)]
    cluster.together(old)
    if is_repaired:
        cluster.stamp -= 1
        cluster.put(repair_time_envelope())
    cluster.stamp += KEPT_NS + 1
    cluster.together([Request([], 3, cluster.stamp)])
    assert cluster.together(old) == [(KEY_USED, [])] * 2
    assert [cluster.alone(request)[0] for request in old] == [SessionStatus.FORGOTTEN] * 2
    assert cluster.machine.inner.engine.totals()[1] == 2


def test_a_sweep_costs_only_its_own_request_the_first_answer():
    cluster = Cluster()
    for start in range(0, 16_000, 400):
        cluster.together([Request([order(2, start + number, pb.SIDE_SELL) for number in range(400)])])
    requests = [
        Request([order(1, number, quantity=quantity)], number) for number, quantity in enumerate((1, 15_000, 2))
    ]
    before, sweep, after = cluster.together(requests)
    assert len(sweep[1]) == 15_001
    assert [cluster.alone(request) for request in requests] == [before, (SessionStatus.FORGOTTEN, []), after]


def test_reads_wait_for_the_earliest_deadline_of_a_batch():
    requests = [Request([], deadline_ns=deadline_ns) for deadline_ns in (9, 7, NO_DEADLINE)]
    assert earliest_deadline(Cluster().tabled(requests)) == 7


@pytest.mark.parametrize("seed", range(3))
def test_no_bytes_stop_a_replica(seed):
    chance, cluster = Random(seed), Cluster()
    for number in range(0, 600, 4):
        requests = [Request(some_commands(chance, each), each, 1, cluster.stamp) for each in range(number, number + 4)]
        requests[1].deadline_ns = 1
        command = cluster.tabled(requests)
        payload = bytearray(command.payload)
        for _ in range(3):
            payload[chance.randrange(len(payload))] = chance.choice((0, 1, 0x54, 0xFF))
        changed = SessionCommand(SESSION, command.sequence, command.acknowledged, bytes(payload))
        try:
            assert cluster.put(changed.envelope()).status is OK
        except NewerVersionError:  # the first byte of a batch is its layout, which the leader checks
            cluster = Cluster()


def steps_of_python(work):
    steps = 0

    def count(_frame, _event, _argument):
        nonlocal steps
        steps += 1
        return count

    earlier = sys.gettrace()
    sys.settrace(count)
    try:
        work()
    finally:
        sys.settrace(earlier)
    return steps


def test_a_replica_takes_no_step_of_python_for_a_request():
    def steps_for(count):
        cluster = Cluster()
        if not cluster.machine.inner.engine.is_on_kernel:
            pytest.skip("the kernel is not compiled; run `make kernel`")
        cluster.put(cluster.command(pack_grants("u", [(2, 3)], is_grant=True)).envelope())
        steps = 0
        # The second batch also makes the replica forget the keys of the first.
        for start in (0, count):
            cluster.stamp += KEPT_NS + 1
            numbers = range(start, start + count)
            requests = [Request([order(1 + each % 3, each, 1 + each % 2)], each, cluster.stamp) for each in numbers]
            for (command,) in (request.commands for request in requests):
                command.trader = "t" if command.account == 1 else "u"
                command.conditions.max_orders = 200
            envelope = cluster.tabled(requests).envelope()
            steps = steps_of_python(lambda envelope=envelope: cluster.put(envelope))
        assert cluster.machine.inner.engine.totals()[1:] == (2 * count, count)
        return steps

    assert steps_for(200) <= steps_for(40) + 10
