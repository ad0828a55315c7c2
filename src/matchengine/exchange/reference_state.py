"""The orders, reports and counters of the reference book, and how tests compare them."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Generator, Iterator, Sequence
from itertools import groupby, islice

from matchengine.exchange.base_engine import NEWEST_LEVEL, BaseEngine
from matchengine.exchange.instruments import Ratios
from matchengine.exchange.layout import (
    BOOK_UPDATE,
    MAX_ACCOUNTS,
    REPORT,
)
from matchengine.exchange.queries import DaySummary, Level
from matchengine.exchange.reference_accounts import ReferenceAccounts, fee_rule
from matchengine.exchange.reference_records import FOR_CLOSE, ReferenceCommand, ReferenceOrder, limited, pegged
from matchengine.exchange.reference_relisting import convert, near
from matchengine.exchange.reference_rules import ReferenceRules
from matchengine.exchange.snapshot import (
    ACCOUNT,
    AUCTION_ONLY,
    OPENING_ONLY,
    RULE,
    STEP,
    OrderRecord,
    TermsRecord,
    encode_endings,
    encode_head,
    encode_limits,
    encode_orders,
    encode_position_count,
    encode_rules,
    encode_sequences,
    encode_steps,
    encode_timers,
    encode_trails,
    encode_turn,
    encode_unseen,
)
from matchengine.exchange.types import (
    A_DAY,
    FLOATING,
    MAX_INT64,
    CommandType,
    ExecType,
    Limit,
    OrdStatus,
    Phase,
    Reason,
    Rule,
    Side,
    Unit,
    UpdateAction,
)


class ReferenceState(BaseEngine):
    """The orders in the book are in one list, those that wait for a stop price and unseen ones in others."""

    def __init__(self, level: int = NEWEST_LEVEL) -> None:
        super().__init__(level)
        self.orders: list[ReferenceOrder] = []
        self.waiting: list[ReferenceOrder] = []
        self.unseen: list[ReferenceOrder] = []
        #: When all orders of an account are cancelled, as (time, account), the first one first.
        self.timers: list[tuple[int, int]] = []
        self.last_prices: dict[int, int] = {}
        #: For each instrument the day of the last trade, with the prices and quantities of all its trades of that day.
        self.days: dict[int, tuple[int, list[tuple[int, int]]]] = {}
        self.rules = ReferenceRules()
        self.accounts = ReferenceAccounts()
        self._last_booked = 0
        #: Reports about orders that ended before the last batch.
        self.notices: list[bytes] = []
        self.last_order_id = 0
        self._last_trade_id = 0
        self._last_place = 0
        self._last_turn = 0
        self._reports: list[bytes] = []
        #: The number of the last report of each instrument and of each account, and every book update.
        self.book_sequences: dict[int, int] = {}
        self.account_sequences: dict[int, int] = {}
        self.updates: list[bytes] = []

    def _open_book(self) -> None:
        self.book_sequences[len(self.instruments)] = self.last_prices[len(self.instruments)] = 0

    def is_delisted(self, instrument: int) -> bool:
        """See :meth:`BaseEngine.is_delisted`."""
        return self.rules.get(instrument, Rule.PHASE) == Phase.DELISTED

    def _has_orders(self, instrument: int) -> bool:
        return any(order.instrument == instrument for order in self._all())

    def _delist(self, instrument: int) -> None:
        self.rules.delist(instrument)

    def _continue_sequence(self, instrument: int) -> None:
        self.book_sequences[len(self.instruments)] = self.book_sequences[instrument]

    def _replace_instrument(self, instrument: int, units: Ratios) -> Generator[None, None, bool]:
        yield from ()  # it needs no pieces
        new = len(self.instruments) + 1
        converted = convert(self.rules, self.accounts, instrument, new, units)
        if converted is None:
            return False
        self.rules, self.accounts = converted
        self.rules.delist(instrument)
        self.book_sequences[new] = self.book_sequences[instrument]
        self.last_prices[new] = near(self.last_prices[instrument], Unit.TICKS, units)
        day = self.day_statistics(instrument)
        if day.volume:
            prices = [near(price, Unit.TICKS, units) for price in (day.open, day.high, day.low)]
            volumes = (near(day.volume, Unit.LOTS, units), 0, 0)
            self.days[new] = (self.time // A_DAY, list(zip(prices, volumes, strict=True)))
        return True

    def raise_level(self, level: int) -> None:
        """See :meth:`BaseEngine.raise_level`."""
        if level > 1 >= self.level:
            self.days.clear()  # snapshots of lower levels do not have them
        super().raise_level(level)

    @property
    def reports(self) -> Sequence[bytes]:
        """All reports about the commands of the last batch, of which the answer may leave some out."""
        return self._reports

    def take_notices(self) -> bytes:
        """The reports about what came about by time before the last batch; empty when they have been taken."""
        notices, self.notices = b"".join(self.notices), []
        return notices

    def _note_trade(self, instrument: int, price: int, quantity: int) -> None:
        # The state of level 0 has no last prices.
        self.last_prices[instrument] = price if self.level else 0
        today = self.time // A_DAY
        day, trades = self.days.get(instrument, (today, []))
        self.days[instrument] = (today, (trades if day == today else []) + [(price, quantity)])

    def day_statistics(self, instrument: int) -> DaySummary:
        """As :meth:`matchengine.exchange.matching_engine.MatchingEngine.day_statistics`."""
        day, trades = self.days.get(instrument, (0, []))
        if not trades or day != self.time // A_DAY or not self.level:
            return DaySummary(0, 0, 0, 0)
        prices, volume = [price for price, _ in trades], sum(quantity for _, quantity in trades)
        return DaySummary(prices[0], max(prices), min(prices), min(volume, MAX_INT64))

    def _is_open(self, account: int, cl_ord_id: int) -> bool:
        return self._find(account, cl_ord_id) is not None

    # --- the book --------------------------------------------------------------------------

    def _all(self) -> list[ReferenceOrder]:
        """All open orders."""
        return self.orders + self.waiting + self.unseen

    def _find(self, account: int, cl_ord_id: int) -> ReferenceOrder | None:
        return next((o for o in self._all() if o.account == account and o.cl_ord_id == cl_ord_id), None)

    def _queue(self, order: ReferenceOrder) -> None:
        if order.peg:
            # Unseen orders have a count of their own, because it is part of the state.
            self._last_turn += 1
            order.place, order.shown = self._last_turn, order.leaves
            self.unseen.append(order)
            return
        self._note_top(order)
        self._last_place += 1
        order.place = self._last_place
        order.shown = min(self._part_to_show(order), order.leaves) if order.display else order.leaves
        self.orders.append(order)
        self._update(UpdateAction.ADDED, order, order.shown)

    def _note_top(self, order: ReferenceOrder) -> None:
        """Note whether an order makes the best price of its side, which it may lose with its place."""
        own, _ = self._best(order.instrument, order.side)
        is_better = not own or (order.price > own if order.side == Side.BUY else order.price < own)
        if self._is_top(order) or (is_better and self.rules.get(order.instrument, Rule.TOP_ORDER)):
            self.rules.set(order.instrument, _top_rule(order), order.order_id * is_better)

    def _is_top(self, order: ReferenceOrder) -> bool:
        """Whether it is the order that has made the best price."""
        has_top = self.rules.get(order.instrument, Rule.TOP_ORDER)
        return bool(has_top) and self.rules.get(order.instrument, _top_rule(order)) == order.order_id

    def _part_to_show(self, order: ReferenceOrder) -> int:
        """What an iceberg shows; once it has traded, a seed may choose from half of that up to all."""
        seed = self.rules.get(order.instrument, Rule.REFRESH_SEED)
        if not seed or not order.cum:
            return order.display
        # The formula is replicated behaviour: every node has to show the same part.
        mixed = order.order_id % 2**32 * 0x5851F42D ^ seed
        mixed = (mixed ^ mixed >> 31 ^ order.cum) % 2**32 * 0x5851F42D
        return order.display - (mixed >> 16) % (order.display // 2 + 1)

    def _remove(self, order: ReferenceOrder) -> None:
        if order.stop:
            self.waiting.remove(order)
        elif order.peg:
            self.unseen.remove(order)
        else:
            self.orders.remove(order)
            self._update(UpdateAction.DELETED, order, order.shown)

    def _lower(self, order: ReferenceOrder, leaves: int) -> None:
        """An order has less left; an iceberg shows as much as before, as long as it can."""
        if not order.stop and leaves < order.shown:
            if not order.peg:
                self._update(UpdateAction.REDUCED, order, order.shown - leaves)
            order.shown = leaves
        order.leaves = leaves

    def _update(self, action: UpdateAction, order: ReferenceOrder, quantity: int, trade_id: int = 0) -> None:
        place = (order.instrument, order.order_id, order.price)
        self.updates.append(BOOK_UPDATE.pack(action, order.side, 0, *place, quantity, trade_id))

    def _side(self, instrument: int, side: int) -> list[ReferenceOrder]:
        """One side of a book in price-time order."""
        # Sorted for every question: this book has to be right, not fast.
        return sorted((o for o in self.orders if (o.instrument, o.side) == (instrument, side)), key=lambda o: o.rank)

    def _meets(self, instrument: int, side: int, price: int) -> list[ReferenceOrder]:
        """The orders with which one of this side and price (0: any) could trade, the first one first."""
        if self.rules.get(instrument, Rule.PHASE) != Phase.CONTINUOUS:
            return []
        opposite = Side.SELL if side == Side.BUY else Side.BUY
        others = self._side(instrument, opposite) + self._unseen_side(instrument, opposite)
        sign = 1 if side == Side.BUY else -1
        return sorted((o for o in others if not price or sign * o.now <= sign * price), key=lambda o: o.rank)

    # --- orders whose prices follow the book -----------------------------------------------

    def _best(self, instrument: int, side: int) -> tuple[int, int]:
        """The best prices of a side and of the other one; 0 where there is none."""
        bid, ask = (orders[0].price if (orders := self._side(instrument, each)) else 0 for each in Side)
        return (bid, ask) if side == Side.BUY else (ask, bid)

    def _find_prices(self) -> None:
        """Give the unseen orders the prices at which they trade now: none that the book would meet."""
        for order in self.unseen:
            own, other = self._best(order.instrument, order.side)
            price = pegged(order.side, order.peg, order.peg_offset, own, other)
            if price and other:
                price = min(price, other - 1) if order.side == Side.BUY else max(price, other + 1)
            if price and self.level > 4:
                low, high = self._band(order.instrument)
                price = min(price, high) if order.side == Side.BUY else max(price, low)
            order.floated = self._allowed(order, price)

    def _band(self, instrument: int) -> tuple[int, int]:
        """The lowest and the highest price that both bands allow; the lowest is higher if they do not overlap."""
        low, high = 0, MAX_INT64
        last, reference = self.last_prices[instrument], self.rules.get(instrument, Rule.REFERENCE_PRICE)
        for middle, rule in ((last, Rule.BAND), (reference, Rule.STATIC_BAND)):
            if middle and (band := self.rules.get(instrument, rule)):
                low, high = max(low, middle - band), min(high, middle + band)
        return low, high

    def _price_of_taker(self, order: ReferenceOrder) -> int:
        """The price up to which an order trades when it comes; 0 for any price, or if it finds none to follow."""
        if not order.peg:
            return order.price
        price = pegged(order.side, order.peg, order.peg_offset, *self._best(order.instrument, order.side))
        return self._allowed(order, price)

    def _allowed(self, order: ReferenceOrder, price: int) -> int:
        return price and self.rules.allowed(order.instrument, limited(order.side, price, order.price), order.side)

    def _unseen_side(self, instrument: int, side: int) -> list[ReferenceOrder]:
        """Those that have a price now, the first to trade first."""
        found = [o for o in self.unseen if (o.instrument, o.side) == (instrument, side) and o.floated]
        return sorted(found, key=lambda o: o.rank)

    # --- amounts ---------------------------------------------------------------------------

    def _valued_at(self, order: ReferenceOrder) -> int:
        """The price at which an order is held to the largest amounts, or 0."""
        is_buy, is_floating = order.side == Side.BUY, order.peg not in (0, FOR_CLOSE)
        if self.level < 6 or (is_buy and order.price):
            return order.price
        if order.stop:
            return max(order.price, order.stop)
        if is_buy and is_floating:
            return MAX_INT64  # it would follow the book to any price
        _, best = self._best(order.instrument, order.side)
        # While orders are collected, the best bid may be far from any price that trades.
        if self.rules.get(order.instrument, Rule.PHASE) != Phase.CONTINUOUS or (is_floating and not best):
            return max(order.price, self.last_prices[order.instrument])
        return max(order.price, best)

    def _highest_price(self, order: ReferenceOrder) -> int:
        """The highest price at which an order is within the largest amounts of its instrument and its account."""
        own = self.accounts.get(order.account, Limit.MAX_ORDER_AMOUNT, order.instrument)
        amounts = (own, self.rules.get(order.instrument, Rule.MAX_AMOUNT)) if self.level > 5 else ()
        return min((most // order.leaves for most in amounts if most), default=MAX_INT64)

    # --- reports ---------------------------------------------------------------------------

    def _report(
        self,
        command: ReferenceCommand,
        order: ReferenceOrder,
        exec_type: ExecType,
        status: OrdStatus,
        reason: Reason = Reason.NONE,
        trade: tuple[int, int, int] = (0, 0, 0),
        *,
        is_asked: bool = True,
    ) -> None:
        trade_id, last_px, last_qty = trade
        # Trades, the reports of a NEW command, and unsolicited reports have no OrigClOrdID.
        named = exec_type != ExecType.TRADE and command.type != CommandType.NEW and is_asked
        original = command.orig_cl_ord_id if named else 0
        self._count(order.instrument, order.account)
        is_booked = self.rules.get(order.instrument, Rule.POSITIONS) and not self._is_beyond_limit(order.account)
        if exec_type == ExecType.TRADE and is_booked:
            # The maker's report is the second one of a trade.
            is_maker = trade_id == self._last_booked or reason == Reason.AUCTION
            fee = self.rules.get(order.instrument, fee_rule(is_maker=is_maker))
            self.accounts.book(order.account, order.instrument, order.side, last_px, last_qty, fee)
        self._last_booked = trade_id or self._last_booked
        self._emit(
            (exec_type, status, order.side, reason, command.position, order.instrument, order.account),
            (order.order_id, order.cl_ord_id, original, trade_id),
            (order.price, last_px, last_qty, order.leaves, order.cum),
        )

    def _is_beyond_limit(self, account: int) -> bool:
        """Whether it is one of the accounts that level 1 has let in beyond the limit."""
        accounts = self.account_sequences
        return len(accounts) > MAX_ACCOUNTS and account not in islice(accounts, MAX_ACCOUNTS)

    def _count(self, instrument: int, account: int) -> None:
        if self.level:
            if instrument:
                self.book_sequences[instrument] += 1
            self.account_sequences[account] = self.account_sequences.get(account, 0) + 1

    def _reject(self, command: ReferenceCommand, reason: Reason) -> None:
        side = command.side if command.side in list(Side) else 0
        self._emit(
            (
                ExecType.REJECTED,
                OrdStatus.REJECTED,
                side,
                reason,
                command.position,
                command.instrument,
                command.account,
            ),
            (0, command.cl_ord_id, command.orig_cl_ord_id, 0),
            (command.price, 0, 0, 0, 0),
        )

    def _reject_amend(self, command: ReferenceCommand, order: ReferenceOrder | None, reason: Reason) -> None:
        names = (command.cl_ord_id, command.orig_cl_ord_id, 0)
        start = (ExecType.CANCEL_REJECTED, OrdStatus.REJECTED if order is None else order.status)
        if order is None:
            rest = (0, reason, command.position, command.instrument, command.account)
            self._emit((*start, *rest), (0, *names), (0, 0, 0, 0, 0))
        else:
            rest = (order.side, reason, command.position, order.instrument, order.account)
            self._emit((*start, *rest), (order.order_id, *names), (order.price, 0, 0, order.leaves, order.cum))

    def _for_senders(self, senders: list[int]) -> list[bytes]:
        """The reports without those, in anonymous instruments, for other accounts than that of their command."""
        told = []
        for report in self._reports:
            position, instrument, account = REPORT.unpack(report)[4:7]
            if account == senders[position] or not self.rules.get(instrument, Rule.ANONYMOUS):
                told.append(report)
        return told

    def _emit(self, head: tuple[int, ...], ids: tuple[int, ...], amounts: tuple[int, ...]) -> None:
        self._reports.append(REPORT.pack(*head, *ids, *amounts))

    # --- what tests compare ----------------------------------------------------------------

    def depth(self, instrument: int, levels: int) -> tuple[list[Level], list[Level]]:
        """As :meth:`matchengine.exchange.matching_engine.MatchingEngine.depth`."""
        return self._levels(instrument, Side.BUY)[:levels], self._levels(instrument, Side.SELL)[:levels]

    def _levels(self, instrument: int, side: Side) -> list[Level]:
        levels = []
        for price, orders in groupby(self._side(instrument, side), key=lambda o: o.price):
            left = [order.shown for order in orders]
            levels.append((price, sum(left), len(left)))
        return levels

    def queue(self, instrument: int, side: Side) -> tuple[bytes, ...]:
        """As :meth:`matchengine.exchange.matching_engine.MatchingEngine.queue`."""
        return tuple(
            BOOK_UPDATE.pack(UpdateAction.ADDED, side, 0, instrument, order.order_id, order.price, order.shown, 0)
            for order in self._side(instrument, side)
        )

    def state_hash(self) -> bytes:
        """As :meth:`matchengine.exchange.matching_engine.MatchingEngine.state_hash`."""
        digest = hashlib.sha256(encode_head(self.last_order_id, self._last_trade_id, self.instruments))
        if self.level:
            books = zip(self.book_sequences.values(), self.last_prices.values(), strict=True)
            digest.update(encode_sequences(books, self.account_sequences))
        if self.level > 1:
            rules = sorted(self.rules.values.items())
            digest.update(encode_rules(b"".join(RULE.pack(*place, value) for place, value in rules)))
            digest.update(encode_timers(b"".join(ACCOUNT.pack(account, time) for time, account in self.timers)))
            open_orders = Counter(order.account for order in self._all())
            digest.update(encode_limits(self.accounts.limit_records(self.account_sequences, open_orders)))
            digest.update(encode_position_count(len(self.accounts.positions)) + self.accounts.position_records())
            digest.update(b"".join(self.client_ids.blocks()) + self.grants.pack())
        if self.level > 2:
            steps = ((number, *step) for number in sorted(self.rules.steps) for step in self.rules.steps[number])
            digest.update(encode_steps(b"".join(STEP.pack(*step) for step in steps)))
            digest.update(encode_turn(self._last_turn) + b"".join(encode_unseen(self._unseen_records())))
        for instrument in self.instruments:
            digest.update(b"".join(encode_orders(self._records(instrument.number), self.level)))
        if self.level:
            for instrument in self.instruments:
                digest.update(b"".join(encode_orders(self._waiting_records(instrument.number), self.level)))
            digest.update(b"".join(encode_endings(self._endings())))
        if self.level > 1:
            for instrument in self.instruments:
                digest.update(b"".join(encode_trails(self._trails(instrument.number))))
        if self.gateway_sessions.last_epoch:
            digest.update(self.gateway_sessions.pack())
        return digest.digest()

    def _records(self, instrument: int) -> Iterator[tuple[OrderRecord, TermsRecord]]:
        for order in self._side(instrument, Side.BUY) + self._side(instrument, Side.SELL):
            key = -order.price if order.side == Side.BUY else order.price
            hidden = order.leaves - order.shown
            auction = OPENING_ONLY if order.is_for_opening else AUCTION_ONLY * order.is_for_auction
            terms = (order.display, hidden, 0, auction, _id(order.partner))
            yield (order.order_id, order.cl_ord_id, order.account, key, order.shown, order.cum), terms

    def _unseen_records(self) -> Iterator[tuple[int, ...]]:
        for order in sorted(self.unseen, key=lambda order: order.group_rank):
            names = (order.order_id, order.cl_ord_id, order.account, order.instrument)
            amounts = (order.price, order.display, order.leaves, order.cum, order.place)
            yield (*names, *amounts, order.peg - FLOATING, order.peg_offset, order.side, order.self_trade)

    def _waiting_records(self, instrument: int) -> Iterator[tuple[OrderRecord, TermsRecord]]:
        waiting = [order for order in self.waiting if order.instrument == instrument]
        for order in sorted(waiting, key=lambda order: (-order.side, order.stop_rank)):
            key = order.queued_stop if order.side == Side.BUY else -order.queued_stop
            stop = order.stop if order.is_reached else 0
            terms = (order.display, stop, order.price, order.self_trade, _id(order.partner))
            yield (order.order_id, order.cl_ord_id, order.account, key, order.leaves, order.cum), terms

    def _trails(self, instrument: int) -> list[tuple[int, int, int]]:
        trailing = [order for order in self.waiting if order.distance and order.instrument == instrument]
        return [(o.order_id, o.mark, o.distance) for o in sorted(trailing, key=lambda o: o.trail_rank)]

    def _endings(self) -> list[tuple[int, int]]:
        ending = [order for order in self._all() if order.expire_time]
        return [(o.order_id, o.expire_time) for o in sorted(ending, key=lambda o: (o.expire_time, o.order_id))]


def _top_rule(order: ReferenceOrder) -> Rule:
    return Rule.TOP_BID if order.side == Side.BUY else Rule.TOP_ASK


def _id(order: ReferenceOrder | None) -> int:
    return order.order_id if order else 0
