"""Full reports of generated commands: equal in all builds, and true by the books of an engine that records nothing."""

from __future__ import annotations

import random
from collections import Counter, defaultdict

import msgspec
import pytest
from exchange_tools import batch, instrument_batch, listed, rules_batch, text_batch
from kernel_builds import BUILDS
from random_batches import NAMES, random_batch, random_command, random_unseen_batch

from matchengine.exchange.base_engine import NEWEST_LEVEL
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.codec import (
    Attributes,
    CommandRecord,
    ReportRecord,
    pack_batch,
    unpack_answer,
    unpack_batch,
    unpack_commands,
)
from matchengine.exchange.full_reports import WAITS, Liquidity, unpack_full_reports
from matchengine.exchange.layout import KIND_ORDERS, KIND_RULES, few_orders
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import A_DAY, CommandType, ExecType, Listing, OrdStatus, Phase, Reason, Rule, Side

ACCOUNTS = (0, 1, 2, 3, 2**32 - 1)
TEXTS = {number_of(text): text for text in ("a", "order-7", "x" * 36, "007")}
#: The lasting facts about an order.
FACTS = ("entry_time", "ord_type", "time_in_force", "attributes")


def changed_commands(packed, change):
    """The records of a batch, with other fields in each command."""
    commands = list(unpack_commands(packed[8:]))
    return b"".join(msgspec.structs.replace(each, **change(each)).pack() for each in commands)


def next_batches(chance, engine):
    """Batches of any kind for the instrument that the symbol S1 has now, and for S2."""
    pick = chance.choice
    number, kind = engine.find_instrument("S1").number, chance.random()
    if kind < 0.04:
        everyone = CommandRecord(CommandType.CANCEL_ALL, instrument=number)
        lot = pick((1, 10, 100))
        definition = instrument_batch(b"S1", quantity_decimals=2, lot=lot, reserved=Listing.CHANGE)
        return [pack_batch(everyone.pack(), KIND_RULES), definition]
    if kind < 0.2:
        # An auction between two changes of what its fills cost, or one that ends by time.
        fees = [(pick((Rule.MAKER_FEE, Rule.TAKER_FEE)), pick((0, 1, 777, 10**6, -1))) for _ in range(3)]
        booking = (Rule.POSITIONS, pick((0, 1, 1, 1)))
        phase = (Rule.PHASE, pick((Phase.CONTINUOUS, Phase.CONTINUOUS, Phase.OPENING_AUCTION)))
        rules = [*fees, booking, phase, (Rule.CONTINUOUS_AT, pick((0, engine.time % A_DAY + 4)))]
        chance.shuffle(rules)
        return [rules_batch(*rules, instrument=number)]
    if kind < 0.3:
        names = dict(zip(NAMES, TEXTS, strict=False))
        records = changed_commands(
            batch(*(random_command(chance) for _ in range(20))),
            lambda each: {name: names.get(old := getattr(each, name), old) for name in ("cl_ord_id", "orig_cl_ord_id")},
        )
        return [text_batch([(account, text) for account in ACCOUNTS for text in TEXTS.values()], records)]
    packed = pick((random_batch, random_batch, random_unseen_batch))(chance)
    if packed[1] not in (KIND_ORDERS, KIND_RULES) or number == 1:
        return [packed]
    records = changed_commands(packed, lambda each: {"instrument": number} if each.instrument == 1 else {})
    return [pack_batch(records, packed[1])]


class Model:
    """Adds up reports as a client would, and compares the sums with what an engine says in its queries."""

    def __init__(self, engine, seen):
        self.engine, self.seen = engine, seen
        self.sequences, self.notionals = Counter(), Counter()
        self.facts, self.quantities, self.last, self.times = {}, {}, {}, {}

    def execute(self, packed, time, index, fulls, moved):
        engine = self.engine
        before = self._positions()
        books = {each.number: engine.book_sequence(each.number) for each in engine.instruments}
        execution = engine.begin(packed, time)
        while execution.step() is None:
            pass
        if execution.reports[0][1] != KIND_ORDERS:
            assert (fulls, moved) == ([], [])
            self.seen["new sizes"] += len(engine.instruments) > len(books) and any(before.values())
            return
        notices = b"".join(engine.take_notices())
        notices = list(unpack_answer(notices)) if notices else []
        reports = [*notices, *unpack_answer(b"".join(execution.reports))]
        assert [ReportRecord(*msgspec.structs.astuple(full)[:16]) for full in fulls] == reports
        assert {(full.index, full.exchange_time) for full in fulls} <= {(index, engine.time)}
        now = ((number, old, engine.book_sequence(number)) for number, old in books.items())
        assert sorted(moved) == [each for each in now if each[1] != each[2]]
        self.seen["fills in notices"] += any(each.trade_id for each in notices)
        for full in fulls:
            self._check(full, packed)
        self._check_fills([full for full in fulls if full.exec_type == ExecType.TRADE], before)
        assert all(self.sequences[account] == engine.account_sequence(account) for account in ACCOUNTS)

    def _positions(self):
        pairs = ((account, each.number) for account in ACCOUNTS for each in self.engine.instruments)
        found = {pair: self.engine.position(*pair) for pair in pairs}
        sums = {pair: (each.bought, each.sold, each.fees) for pair, each in found.items() if each}
        return defaultdict(lambda: (0, 0, 0), {pair: each for pair, each in sums.items() if any(each)})

    def _check(self, full, packed):
        self.seen[chr(full.exec_type)] += 1
        is_rejection = full.exec_type in (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
        is_numbered = self.engine.level and not is_rejection
        self.sequences[full.account] += bool(is_numbered)
        assert full.sequence == (self.sequences[full.account] if is_numbered else 0)
        texts = TEXTS.get(full.cl_ord_id, ""), TEXTS.get(full.orig_cl_ord_id, "")
        assert (full.text_id, full.orig_text_id) == texts
        self.seen["texts"] += all(texts)
        if full.exec_type != ExecType.TRADE:
            assert (full.liquidity, full.fee, full.position) == (0, None, None)
        if not (order := full.order_id):
            assert full.cum_notional is None
            return
        if full.exec_type == ExecType.NEW:
            self._enter(full, packed)
        if order in self.facts:
            assert tuple(getattr(full, name) for name in FACTS) == self.facts[order]
        if self.notionals[order] is not None:
            self.notionals[order] += full.last_px * full.last_qty
        assert full.cum_notional == (self.notionals[order] or None)
        if full.ord_status not in (OrdStatus.CANCELED, OrdStatus.EXPIRED):
            self.quantities[order] = full.leaves_qty + full.cum_qty
        assert full.order_qty == self.quantities[order] > 0
        self.last[order] = full
        if not is_rejection:
            self.times[order] = full.exchange_time

    def _enter(self, full, packed):
        if self.engine.level > 1:
            command = unpack_batch(packed)[full.command]
            attributes = None if command.attributes == Attributes() else command.attributes
            self.facts[full.order_id] = (self.engine.time, command.ord_type, command.time_in_force, attributes)
            assert (command.type, full.order_qty) == (CommandType.NEW, command.quantity)
            assert full.flags & ~WAITS == command.flags

    def _check_fills(self, fills, positions):
        for first, second in zip(fills[::2], fills[1::2], strict=True):
            is_auction = first.reason == Reason.AUCTION
            expected = (Liquidity.AUCTION,) * 2 if is_auction else (Liquidity.TAKER, Liquidity.MAKER)
            assert (first.liquidity, second.liquidity) == expected
        for fill in fills:
            self.seen[Liquidity(fill.liquidity).name, "booked" if fill.fee else "free"] += 1
            if fill.position is not None:
                bought, sold, fees = positions[fill.account, fill.instrument]
                lots = (fill.last_qty, 0) if fill.side == Side.BUY else (0, fill.last_qty)
                positions[fill.account, fill.instrument] = bought + lots[0], sold + lots[1], fees + fill.fee
                assert fill.position == bought + lots[0] - sold - lots[1]
        assert positions == self._positions()

    def open_orders(self):
        return [order for account in ACCOUNTS for order in self.engine.open_orders(account)]

    def forget(self):
        """Only the books know the open orders."""
        self.facts.clear()
        self.last.clear()
        self.times.clear()
        for order in self.open_orders():
            self.seen["seeded"] += 1
            self.notionals[order.order_id] = None if order.cum_qty else 0

    def check_status(self, engine):
        for order in self.open_orders():
            status = engine.order_status(order)
            given = status.attributes or Attributes()
            assert (status.order_qty, status.cum_notional) == (
                order.leaves_qty + order.cum_qty,
                self.notionals[order.order_id] or None,
            )
            assert (bool(status.flags & WAITS), given.display_quantity) == (bool(order.stop_price), order.display)
            if order.stop_price and not given.trail:
                assert given.stop_price == order.stop_price
            if (order.stop_price or order.peg) and self.engine.level == NEWEST_LEVEL and status.entry_time:
                assert status.self_trade == order.self_trade
            if last := self.last.get(order.order_id):
                assert all(getattr(status, name) == getattr(last, name) for name in (*FACTS, "flags"))
                assert status.exchange_time == self.times.get(order.order_id, 0)


def recorded(engine, packed, time, index):
    """The full reports of a batch, on the way that a node takes for it, and how far it has taken the sequences."""
    begun = (engine.begin_few if few_orders(packed) else engine.begin)(packed, time, None, index)
    while not isinstance(begun, tuple) and begun.step() is None:
        pass
    engine.take_updates(), engine.take_phases()
    return b"".join(engine.take_full_reports()), tuple(engine.take_sequences())


def run_flow(seed, builds, batches=40):
    """AssertionError unless the builds agree with each other and with the model; returns what has happened."""
    chance, seen = random.Random(seed), Counter()
    level = chance.choice((0, 1, 2, 4, 6, *4 * [NEWEST_LEVEL]))
    engines = [listed(build(chance.getrandbits(62), level=level, is_recorded=True), 2) for build in builds]
    model = Model(listed(MatchingEngine(level=level), 2), seen)
    pace = chance.choice((1, 1, A_DAY // 5))
    for index in range(1, batches):
        if index == batches // 2 and level < NEWEST_LEVEL:
            for engine in (*engines, model.engine):
                engine.raise_level(NEWEST_LEVEL)
            model.forget()
        for packed in next_batches(chance, model.engine):
            ((fulls, moved),) = {recorded(engine, packed, index * pace, index) for engine in engines}
            model.execute(packed, index * pace, index, list(unpack_full_reports(fulls)), list(moved))
        if chance.random() < 0.15:
            (snapshot,) = {b"".join(engine.snapshot()) for engine in engines}
            engines = [build(chance.getrandbits(62), is_recorded=True) for build in builds]
            for engine in engines:
                engine.restore([snapshot])
            if model.engine.level < NEWEST_LEVEL:
                model.forget()
        model.check_status(engines[0])
    return seen


def test_the_builds_write_equal_and_true_full_reports():
    for seed in range(6):
        assert run_flow(seed, BUILDS.values())["0"]


@pytest.mark.long
def test_they_are_true_in_every_kind_of_event():
    seen = sum((run_flow(seed, BUILDS.values()) for seed in range(6, 50)), Counter())
    fills = [(part.name, cost) for part in Liquidity if part for cost in ("booked", "free")]
    assert set(seen) == {*map(chr, ExecType), *fills, "texts", "seeded", "new sizes", "fills in notices"}
