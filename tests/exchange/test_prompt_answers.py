"""Few orders are answered without steps, and nothing else differs from an execution in steps."""

import random

import pytest
from exchange_tools import BUY, SELL, batch, instrument_batch, market, new, reports
from implementations import needs_kernel
from random_batches import random_batch

from matchengine.exchange.client_ids import number_of, pack_text
from matchengine.exchange.codec import pack_batch
from matchengine.exchange.grants import pack_traders
from matchengine.exchange.layout import BATCH_HEADER, KIND_TEXT_ORDERS, few_orders
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.types import A_DAY, MAX_INT64, Reason
from matchengine.replication.contracts.state_machine import finish
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import SessionMachine, command_envelope, open_envelope
from matchengine.venue.exchange_machine import RecordedExchange


class Pair:
    """Two exchanges that get the same entries; ``prompt`` is asked to answer without steps."""

    def __init__(self, level=NEWEST_LEVEL):
        self.stepping, self.prompt = RecordedExchange(), RecordedExchange()
        self.level, self.index, self.at_once = level, 0, 0
        for symbol in (b"S1", b"S2"):
            self.put(instrument_batch(symbol))

    def put(self, packed, time=1, client=""):
        self.index += 1
        entry = Entry(self.index, 1, data=packed, appended_at=time, level=self.level, client=client)
        expected, begun = b"".join(finish(self.stepping.begin(entry))), self.prompt.begin_or_answer(entry)
        if isinstance(begun, bytes):
            self.at_once += 1
        assert (begun if isinstance(begun, bytes) else b"".join(finish(begun))) == expected
        assert told(self.prompt, self.index) == told(self.stepping, self.index)
        return expected

    def restore(self):
        snapshot = list(self.stepping.snapshot())
        assert b"".join(self.prompt.snapshot()) == b"".join(snapshot)
        self.stepping.restore(snapshot)
        self.prompt.restore(snapshot)


def told(exchange, index):
    """What followers can learn after an entry."""
    phases = exchange.phases
    changes = [(phases.between(symbol, 0, index), phases.known_after(symbol, index)) for symbol in ("S1", "S2")]
    return exchange.index, [*exchange.journal.view.tables[-1].batches(index - 1)], changes


@pytest.mark.parametrize("seed", range(4))
def test_answers_journal_and_state_are_those_of_steps(seed):
    chance, pair, time = random.Random(seed), Pair(level=NEWEST_LEVEL - seed), 1
    for _ in range(300):
        time += chance.choice((-1, 0, 1, 2, A_DAY // 9 * (seed % 2)))
        pair.put(random_batch(chance, 4), max(time, 0))
        if chance.random() < 0.02:
            pair.restore()
        if chance.random() < 0.02:
            pair.level = min(pair.level + 1, NEWEST_LEVEL)
    pair.restore()
    assert pair.at_once > 20


@needs_kernel
def test_an_order_with_many_fills_goes_on_in_steps():
    pair = Pair()
    pair.put(batch(*(new(number, SELL, 1, 100) for number in range(1, 1201))))
    assert len(reports(pair.put(batch(market(2000, BUY, 1200))))) == 2401
    assert pair.at_once == 0


def test_a_trader_needs_its_grant_all_the_same():
    pair = Pair()
    (report,) = reports(pair.put(batch(new(1, BUY, 1, 100)), client="trader tom"))
    assert (report.reason, pair.at_once) == (Reason.ACCOUNT_NOT_GRANTED, 1)


def test_the_batch_of_a_gateway_is_answered_at_once_unless_it_is_malformed():
    pair = Pair()
    orders = pack_batch(new(number_of("a"), BUY, 1, 100), KIND_TEXT_ORDERS) + pack_text(1, "a")
    (accepted,) = reports(pair.put(pack_traders([("", 1)], orders)))
    (malformed,) = reports(pair.put(pack_traders([("", 1)], orders[:-1])))
    assert (accepted.reason, malformed.reason, pair.at_once) == (Reason.NONE, Reason.MALFORMED_BATCH, 1)


def test_a_stamp_beyond_what_a_snapshot_holds_is_cut():
    pair = Pair()
    pair.put(batch(new(1, BUY, 1, 100)), 2**64 - 1)
    assert (pair.prompt.engine.time, pair.at_once) == (MAX_INT64, 1)


def test_only_well_formed_batches_are_few_orders():
    order = new(1, BUY, 1, 100)
    assert [few_orders(batch(*[order] * count)) for count in (0, 1, 2, 16, 17)] == [0, 1, 2, 16, 0]
    one = batch(order)
    changed = [one[:at] + bytes([one[at] ^ 2]) + one[at + 1 :] for at in range(BATCH_HEADER.size)]
    assert not any(map(few_orders, (b"", one[:-1], one + b"\0", one + order, *changed)))


def test_a_wrapper_with_its_own_begin_sees_every_command():
    class Watched:
        def __init__(self):
            self.exchange, self.seen = RecordedExchange(), []

        def begin(self, entry):
            self.seen.append(entry.data)
            return self.exchange.begin(entry)

        def __getattr__(self, name):
            return getattr(self.exchange, name)

    watched, order = Watched(), batch(new(1, BUY, 1, 100))
    entries = [Entry(1, 1, data=open_envelope()), Entry(2, 1, data=command_envelope(1, 1, 0, order))]
    SessionMachine(watched).apply(entries)
    assert watched.seen == [order]
