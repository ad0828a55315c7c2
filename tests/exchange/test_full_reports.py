"""Full reports of generated commands: true by the books of an engine that records nothing."""

from collections import Counter, defaultdict

import msgspec
import pytest
from implementations import every_build, needs_kernel
from random_histories import Batch, Restore, Rise, events

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import (
    Attributes,
    ReportRecord,
    unpack_answer,
    unpack_batch,
    unpack_listed,
)
from matchengine.exchange.full_reports import WAITS, Liquidity, unpack_full_reports
from matchengine.exchange.layout import KIND_ORDERS
from matchengine.exchange.levels import KERNEL_LEVEL, NEWEST_LEVEL, RECORDED_ORDERS, RECORDED_REFUSALS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import CommandType, ExecType, OrdStatus, Reason, Side

#: The lasting facts about an order.
FACTS = ("entry_time", "ord_type", "time_in_force", "attributes")


class Model:
    """Adds up reports as a client would, and compares the sums with what an engine says in its queries."""

    def __init__(self, engine, seen):
        self.engine, self.seen = engine, seen
        self.accounts = set()
        self.sequences, self.notionals = Counter(), Counter()
        self.facts, self.quantities, self.last, self.times = {}, {}, {}, {}

    def execute(self, packed, time, index, fulls, moved):
        engine = self.engine
        self.accounts |= {full.account for full in fulls}
        before = self._positions()
        books = {each.number: engine.book_sequence(each.number) for each in engine.instruments}
        execution = engine.begin(packed, time)
        while execution.step() is None:
            pass
        if execution.reports[0][1] != KIND_ORDERS:
            _, reason = unpack_listed(execution.reports[0])
            is_recorded = reason and engine.level >= RECORDED_REFUSALS
            assert ([full.reason for full in fulls], moved) == ([reason] if is_recorded else [], [])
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
        assert all(self.sequences[account] == engine.account_sequence(account) for account in self.accounts)

    def _positions(self):
        pairs = ((account, each.number) for account in self.accounts for each in self.engine.instruments)
        found = {pair: self.engine.position(*pair) for pair in pairs}
        sums = {pair: (each.bought, each.sold, each.exact_fees) for pair, each in found.items() if each}
        return defaultdict(lambda: (0, 0, 0), {pair: each for pair, each in sums.items() if any(each)})

    def _check(self, full, packed):
        self.seen[chr(full.exec_type)] += 1
        is_rejection = full.exec_type in (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
        is_numbered = self.engine.level and not is_rejection
        self.sequences[full.account] += bool(is_numbered)
        assert full.sequence == (self.sequences[full.account] if is_numbered else 0)
        texts = full.text_id, full.orig_text_id
        for text, number in zip(texts, (full.cl_ord_id, full.orig_cl_ord_id), strict=True):
            assert text == (self.engine.text_id(full.account, number) if number >= FIRST_TEXT else "")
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
                positions[fill.account, fill.instrument] = bought + lots[0], sold + lots[1], fees + fill.exact_fee
                assert fill.position == bought + lots[0] - sold - lots[1]
        assert positions == self._positions()

    def open_orders(self):
        return [order for account in self.accounts for order in self.engine.open_orders(account)]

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


def run_flow(build, seed):
    """AssertionError unless the full reports of a history agree with the model; returns what has happened."""
    level, seen = (8, 0, 7, 2, 8, 6, 8, 4)[seed % 8], Counter()
    engine = build(seed, level=level, is_recorded=True)
    model = Model(MatchingEngine(level=level), seen)
    for index, event in enumerate(events(seed, engine, NEWEST_LEVEL), 1):
        if isinstance(event, Batch):
            engine.execute(event.packed, event.time, index)
            fulls = list(unpack_full_reports(b"".join(engine.take_full_reports())))
            model.execute(event.packed, event.time, index, fulls, engine.take_sequences())
        elif isinstance(event, Rise):
            forgets = engine.level < RECORDED_ORDERS and event.level >= KERNEL_LEVEL
            for each in (engine, model.engine):
                each.raise_level(event.level)
            if forgets:
                model.forget()
        elif isinstance(event, Restore):
            engine.restore(engine.snapshot())
            if engine.level < RECORDED_ORDERS:
                model.forget()
        else:
            model.check_status(engine)
    return seen


@every_build
def test_full_reports_are_true(build):
    for seed in range(3):
        assert run_flow(build, seed)["0"]


@needs_kernel
@pytest.mark.ci
def test_they_are_true_in_every_kind_of_event():
    seen = sum((run_flow(MatchingEngine, seed) for seed in range(3, 60)), Counter())
    fills = [(part.name, cost) for part in Liquidity if part for cost in ("booked", "free")]
    of_orders = set(ExecType) - {ExecType.MOVEMENT, ExecType.TRADE_CANCEL}
    assert set(seen) == {*map(chr, of_orders), *fills, "texts", "seeded", "new sizes", "fills in notices"}
