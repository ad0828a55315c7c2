"""A venue with contracts that tests drive with decimal strings, and random histories of packed batches."""

import random
from decimal import Decimal
from itertools import count
from typing import NamedTuple

import pytest

from matchengine.exchange.client_ids import number_of, pack_text
from matchengine.exchange.codec import (
    Attributes,
    CommandRecord,
    Conditions,
    Definition,
    FuturesTerms,
    amount_fields,
    pack_batch,
    pack_definition,
    pack_setting,
    unpack_listed,
)
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.futures.contracts import Bracket, ContractTerms, pack_listing
from matchengine.exchange.layout import KIND_ORDERS, KIND_RULES, KIND_TEXT_ORDERS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import FundingRequest, pack_asset, pack_freeze, pack_funding
from matchengine.exchange.types import (
    AttributeFlag,
    CommandType,
    FuturesCommand,
    FuturesFlag,
    Limit,
    MovementKind,
    OrderFlag,
    OrdType,
    Phase,
    PositionSide,
    Reason,
    Rule,
    Side,
    TimeInForce,
    Trail,
)
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.futures_views import wire_wallet
from matchengine.venue.server.instrument_rules import parse_step
from matchengine.venue.server.packed_reports import named_in
from matchengine.venue.typed_commands import pack_commands
from matchengine.venue.typed_records import full_rows

BUY, SELL = Side.BUY, Side.SELL
BOTH, LONG, SHORT = PositionSide
#: USDT is the asset 1, and has 8 decimals.
USDT = 10**8
FUND, FEES, MAKER, OTHER_MAKER = 900, 901, 100, 101
AN_HOUR = 3600 * 10**9
#: An hour after a midnight.
START = 20_000 * 24 * AN_HOUR + AN_HOUR
#: Cap in USDT, maximum leverage, maintenance rate in millionths.
BRACKETS = ((50_000, 125, 4000), (250_000, 100, 5000), (1_000_000, 50, 10_000), (5_000_000, 20, 25_000))


def contract_terms(brackets=BRACKETS, min_notional=0, **others):
    defaults = {"asset": 1, "fund_account": FUND, "fee_account": FEES, "maker_fee": 200, "taker_fee": 500}
    return ContractTerms(
        **{"funding_hours": 8} | defaults | others,
        min_notional=min_notional * USDT,
        brackets=tuple(Bracket(cap * USDT, leverage, rate) for cap, leverage, rate in brackets),
    )


def listing(symbol, tick, lot, **terms):
    """The batch that lists a contract with these steps, which are decimal strings."""
    (tick_size, price_decimals), (lot_size, quantity_decimals) = parse_step("tick", tick), parse_step("lot", lot)
    definition = Definition(symbol.encode(), price_decimals, quantity_decimals, tick_size, lot_size)
    return pack_listing(definition, contract_terms(**terms))


def operation(kind, value, *, instrument=0, account=0):
    """The batch of one operator's FuturesCommand."""
    return pack_batch(CommandRecord(kind, instrument=instrument, account=account, price=value).pack(), KIND_RULES)


def own_rate(account, limit, rate, *, instrument=1):
    """The batch that sets an account's own fee rate."""
    return pack_batch(pack_setting(CommandType.SET_LIMIT, limit, rate, instrument, account), KIND_RULES)


def deposit(account, units):
    return pack_funding([FundingRequest(MovementKind.DEPOSIT, "auto", account=account, asset=1, amount=units)])


class Desk:
    """An engine with USDT and the contract "C", in which MAKER and OTHER_MAKER are exempt.

    Methods return the full reports of their batch as rows with decimal strings.  ``terms`` are those of
    :func:`contract_terms`.  The invariants are checked after every batch, unless ``is_checked`` is turned off.

    Until a test calls :meth:`set_mark`, the desk is the index: :meth:`fill` first pins the mark at its price.
    """

    def __init__(self, tick="0.1", lot="0.001", build=MatchingEngine, **terms):
        self.engine = build(1, is_recorded=True)
        self.time = START
        self.is_checked = True
        self._ids = count(1)
        self._marked_by_test = set()
        self.execute(pack_asset("USDT", 8))
        assert self.list("C", tick, lot, **terms) == Reason.NONE
        for account in MAKER, OTHER_MAKER:
            self.execute(operation(FuturesCommand.SET_EXEMPT, 1, account=account))

    def execute(self, batch):
        self.answer = self.engine.execute(batch, self.time)
        if self.is_checked:
            self.engine.check()
        records = b"".join(self.engine.take_full_reports())
        self.reports = [*unpack_full_reports(records)]
        return full_rows(records, *named_in(self.engine, records))

    def send(self, *commands):
        """Execute commands of the protocol in one batch."""
        return self.execute(pack_commands(commands, self.engine.find_instrument))

    def list(self, symbol, tick, lot, **terms):
        self.execute(listing(symbol, tick, lot, **terms))
        return Reason(unpack_listed(self.answer)[1])

    def command(self, account, side, quantity, price="", *, symbol="C", name="", **terms):
        """A new order; ``terms`` are fields of NewOrder and of FuturesTerms."""
        futures = {field: terms.pop(field) for field in pb.FuturesTerms.DESCRIPTOR.fields_by_name if field in terms}
        is_stop = "stop_price" in terms or "trail" in terms
        kinds = (OrdType.STOP, OrdType.STOP_LIMIT) if is_stop else (OrdType.MARKET, OrdType.LIMIT)
        terms.setdefault("time_in_force", TimeInForce.GTC if price or is_stop else TimeInForce.IOC)
        order = pb.NewOrder(
            symbol=symbol,
            side=int(side),
            ord_type=int(kinds[bool(price)]),
            quantity=quantity,
            price=price,
            text_id=name or f"order-{next(self._ids)}",
            **terms,
        )
        return pb.Command(account=account, new_order=order, futures=pb.FuturesTerms(**futures))

    def order(self, *arguments, **terms):
        return self.send(self.command(*arguments, **terms))

    def fill(self, account, side, quantity, price, *, symbol="C", **terms):
        """Let an account take so much from MAKER at a price."""
        rows = [] if symbol in self._marked_by_test else self._operate(FuturesCommand.SET_MARK, price, symbol)
        self.order(MAKER, BUY + SELL - side, quantity, price, symbol=symbol)
        return rows + self.order(account, side, quantity, price, symbol=symbol, time_in_force=TimeInForce.IOC, **terms)

    def trade_at(self, price, *, symbol="C"):
        """Move the last price by the smallest trade between the two makers."""
        instrument = self.engine.find_instrument(symbol)
        lot = Decimal(instrument.lot_size).scaleb(-instrument.quantity_decimals)
        return self.fill(OTHER_MAKER, BUY, f"{lot:f}", price, symbol=symbol)

    def fund(self, account, amount):
        """Deposit an amount, and transfer it to the futures wallet."""
        self.execute(deposit(account, int(Decimal(amount) * USDT)))
        return self.transfer(account, amount)

    def transfer(self, account, amount):
        return self.send(pb.Command(account=account, futures_transfer=pb.FuturesTransfer(amount=amount)))

    def set_leverage(self, account, leverage, *, symbol="C"):
        return self.send(pb.Command(account=account, symbol=symbol, set_leverage=pb.SetLeverage(leverage=leverage)))

    def isolate(self, account, *, symbol="C", isolated=True):
        setting = pb.SetMarginType(isolated=isolated)
        return self.send(pb.Command(account=account, symbol=symbol, set_margin_type=setting))

    def hedge(self, account, *, hedge_mode=True):
        return self.send(pb.Command(account=account, set_position_mode=pb.SetPositionMode(hedge_mode=hedge_mode)))

    def move_margin(self, account, amount, *, symbol="C", position_side=BOTH):
        move = pb.MoveMargin(amount=amount, position_side=int(position_side))
        return self.send(pb.Command(account=account, symbol=symbol, move_margin=move))

    def set_mark(self, price, *, symbol="C"):
        """Pin the mark, or with "0" release it."""
        self._marked_by_test.add(symbol)
        return self._operate(FuturesCommand.SET_MARK, price, symbol)

    def freeze(self, account, *, is_frozen=True):
        return self.execute(pack_freeze(account, is_frozen=is_frozen))

    def set_funding_rate(self, rate, *, symbol="C"):
        return self._operate(FuturesCommand.SET_FUNDING_RATE, rate, symbol)

    def _operate(self, kind, text, symbol):
        number = self.engine.find_instrument(symbol).number
        return self.execute(operation(kind, int(Decimal(text) * 10**8), instrument=number))

    def wait(self, hours):
        self.time += int(hours * AN_HOUR)
        return self.execute(pack_batch(b""))

    def wallet(self, account):
        """As ``ExchangeReader.wallet``."""
        return wire_wallet(self.engine, account)


# --- random histories ------------------------------------------------------------------------

TRADERS = (1, 2, 3, 4, 5, 6)
#: The instrument 1 is spot, without assets.
SPOT, CONTRACTS = 1, (2, 3)
#: Small, so that ordinary orders reach all of them.
SMALL_BRACKETS = ((2000, 50, 10_000), (10_000, 20, 25_000), (40_000, 5, 100_000))


def seeds(quick, ci):
    marks = [()] * quick + [pytest.mark.ci] * ci
    return pytest.mark.parametrize("seed", [pytest.param(seed, marks=mark) for seed, mark in enumerate(marks)])


class Step(NamedTuple):
    """A packed batch, and its stamp."""

    batch: bytes
    time: int


def random_history(seed, engine, steps=180):
    """Yield batches, each of which the caller executes in ``engine`` before it asks for the next one.

    Both contracts have marks with 8 decimals.  The engine is read only to make commands that are likely to work.
    """
    history = _History(random.Random(seed), engine)
    for batch in history.beginning():
        yield Step(batch, history.time)
    for _ in range(steps):
        batch = history.next_batch()
        yield Step(batch, history.time)


class _History:
    def __init__(self, chance, engine):
        self.chance = chance
        self.engine = engine
        self.time = START
        self.ids = count(1)
        self.texts = []
        #: The contracts whose marks have yet to follow the makers.
        self.moved = []
        #: In ticks.
        self.centres = {SPOT: 1000, 2: 20_000, 3: 3000}

    def beginning(self):
        chance = self.chance
        yield pack_asset("USDT", 8)
        yield pack_definition(Definition(b"SPOT", 2, 0, 1, 1))
        yield listing("A-PERP", "0.1", "0.001", brackets=SMALL_BRACKETS, min_notional=5)
        yield listing("B-PERP", "0.0003", "7", brackets=SMALL_BRACKETS, taker_fee=437, funding_hours=4)
        for account in MAKER, OTHER_MAKER:
            yield operation(FuturesCommand.SET_EXEMPT, 1, account=account)
        for account in (*TRADERS, FUND):
            yield deposit(account, 5000 * USDT)
            commands = [self._transfer(account, chance.randrange(50, 900) * 10**18)]
            if account != FUND:
                commands.append(self._setting(account, FuturesCommand.SET_POSITION_MODE, 0, chance.random() < 0.3))
                kind = FuturesCommand.SET_MARGIN_TYPE
                commands += [self._setting(account, kind, number, chance.randrange(2)) for number in CONTRACTS]
            yield self._orders(commands)
        for number in CONTRACTS:
            yield self._index(number)
            yield self._orders(self._move(number, 0))

    def next_batch(self):
        chance = self.chance
        self.time += chance.choice((0, 1, 10**9, 10**9, 10**9, 60 * 10**9, AN_HOUR))
        if self.moved:
            return self._index(self.moved.pop())
        number = chance.choice(CONTRACTS)
        roll = chance.random()
        if roll < 0.12:
            return self._operator_batch(number)
        if roll < 0.32:
            self.moved.append(number)
            return self._orders(self._move(number, chance.choice((0.003, 0.01, 0.03, 0.08))))
        return self._orders([self._command() for _ in range(chance.choice((1, 1, 2, 5)))])

    def _index(self, number):
        marks_per_tick = self.engine.futures.markets[number].contract.marks_per_tick
        return operation(FuturesCommand.SET_MARK, self.centres[number] * marks_per_tick, instrument=number)

    def _orders(self, commands):
        texts, self.texts = b"".join(self.texts), []
        return (
            pack_batch(b"".join(each.pack() for each in commands), KIND_TEXT_ORDERS if texts else KIND_ORDERS) + texts
        )

    def _operator_batch(self, number):
        chance = self.chance
        contract = self.engine.futures.markets[number].contract
        roll = chance.random()
        if self.engine.rule(number, Rule.PHASE) or roll < 0.04:
            phase = Phase.CONTINUOUS if self.engine.rule(number, Rule.PHASE) else Phase.HALTED
            return pack_batch(pack_setting(CommandType.SET_RULE, Rule.PHASE, phase, number), KIND_RULES)
        if roll < 0.45:
            mark = int(self.centres[number] * contract.marks_per_tick * chance.uniform(0.93, 1.07))
            return operation(FuturesCommand.SET_MARK, mark, instrument=number)
        if roll < 0.55:
            return operation(FuturesCommand.SET_MARK, 0, instrument=number)
        if roll < 0.75:
            # Only a batch of commands lets happen what is due.
            self.time = self.engine.time
            frozen = [each for each in TRADERS if self.engine.is_frozen(each)]
            return pack_freeze(chance.choice(frozen or TRADERS), is_frozen=not frozen)
        if roll < 0.92:
            return operation(FuturesCommand.SET_FUNDING_RATE, chance.randint(-750_000, 750_000), instrument=number)
        if roll < 0.96:
            return pack_batch(CommandRecord(CommandType.CANCEL_ALL, instrument=number).pack(), KIND_RULES)
        account = chance.choice(TRADERS)
        limits = [pack_setting(CommandType.SET_LIMIT, Limit.BLOCKED, value, 0, account) for value in (1, 0)]
        return pack_batch(b"".join(limits), KIND_RULES)

    def _move(self, number, width):
        """The makers sweep the book up to a new price, trade there, and quote around it."""
        centre = self.centres[number] = max(round(self.centres[number] * (1 + self.chance.uniform(-width, width))), 200)
        spread = centre // 500 + 1
        large = self._lots(number, 30_000)
        commands = [CommandRecord(CommandType.CANCEL_ALL, instrument=number, account=MAKER)]
        commands += [self._new(OTHER_MAKER, number, side, large, centre, TimeInForce.IOC) for side in (BUY, SELL)]
        commands.append(self._new(MAKER, number, SELL, 1, centre))
        commands.append(self._new(OTHER_MAKER, number, BUY, 1, centre, TimeInForce.IOC))
        for step, worth in (1, 1500), (4, 20_000):
            commands.append(self._new(MAKER, number, BUY, self._lots(number, worth), centre - step * spread))
            commands.append(self._new(MAKER, number, SELL, self._lots(number, worth), centre + step * spread))
        return commands

    def _lots(self, number, worth):
        return max(worth * USDT // (self.centres[number] * self.engine.futures.markets[number].contract.unit), 1)

    def _new(self, account, number, side, lots, price, time_in_force=TimeInForce.GTC, **others):
        name = next(self.ids)
        if self.chance.random() < 0.3:
            self.texts.append(pack_text(account, f"text-{name}"))
            name = number_of(f"text-{name}")
        others.setdefault("ord_type", OrdType.LIMIT if price else OrdType.MARKET)
        return CommandRecord(
            CommandType.NEW,
            side,
            time_in_force=time_in_force,
            instrument=number,
            account=account,
            cl_ord_id=name,
            price=price,
            quantity=lots,
            **others,
        )

    def _setting(self, account, kind, number, value):
        return CommandRecord(kind, instrument=number, account=account, price=int(value))

    def _transfer(self, account, amount):
        return CommandRecord(FuturesCommand.TRANSFER, account=account, **amount_fields(amount))

    def _command(self):
        chance = self.chance
        account = FUND if chance.random() < 0.03 else chance.choice(TRADERS)
        number = chance.choice(CONTRACTS)
        roll = chance.random()
        if roll < 0.08:
            return self._new(account, SPOT, chance.choice((BUY, SELL)), chance.randint(1, 9), chance.randint(995, 1005))
        if roll < 0.26 or not self.engine.futures.wallet(account).total:
            return self._account_command(account, number)
        if roll < 0.4 and (orders := self.engine.open_orders(account)):
            return self._amendment(chance.choice(orders))
        return self._order(account, number)

    def _account_command(self, account, number):
        chance = self.chance
        amount = chance.randrange(-200 * USDT, 500 * USDT) * 10**10
        roll = chance.random()
        if roll < 0.4:
            return self._transfer(account, amount)
        if roll < 0.65:
            return self._setting(
                account, FuturesCommand.SET_LEVERAGE, number, chance.choice((1, 5, 20, 25, 50, 50, 51))
            )
        if roll < 0.85:
            side = chance.choice((LONG, SHORT)) if self.engine.futures.wallet(account).is_hedged else BOTH
            fields = amount_fields(amount // 10**11 * 10**10)
            return CommandRecord(FuturesCommand.MOVE_MARGIN, side, instrument=number, account=account, **fields)
        if roll < 0.94:
            return self._setting(account, FuturesCommand.SET_MARGIN_TYPE, number, chance.randrange(2))
        return self._setting(account, FuturesCommand.SET_POSITION_MODE, 0, chance.randrange(2))

    def _amendment(self, order):
        chance = self.chance
        named = {"account": order.account, "instrument": chance.choice((0, order.instrument))}
        roll = chance.random()
        if roll < 0.1:
            scope = chance.choice((0, FuturesFlag.ONLY_BOOK, FuturesFlag.ONLY_CONDITIONAL))
            return CommandRecord(CommandType.CANCEL_ALL, futures=FuturesTerms(scope) if scope else None, **named)
        if roll < 0.25:
            return CommandRecord(CommandType.CANCEL, conditions=Conditions(order_id=order.order_id), **named)
        named["orig_cl_ord_id"] = order.cl_ord_id
        if roll < 0.4:
            return CommandRecord(CommandType.CANCEL, **named)
        if roll < 0.5:
            return CommandRecord(CommandType.REDUCE, quantity=chance.randint(1, order.leaves_qty), **named)
        price = round(self.centres[order.instrument] * chance.uniform(0.98, 1.02))
        quantity = chance.randint(1, min(2 * (order.leaves_qty + order.cum_qty), 2**62))
        return CommandRecord(CommandType.REPLACE, price=price, quantity=quantity, **named)

    def _order(self, account, number):
        chance = self.chance
        wallet = self.engine.futures.wallet(account)
        centre = self.centres[number]
        side = chance.choice((BUY, SELL))
        position_side = side if wallet.is_hedged != (chance.random() < 0.03) else BOTH
        lots = self._lots(number, int(chance.choice((4, 100, 800, 2000, 5000, 12_000)) * chance.uniform(0.5, 1.5)))
        flags = 0
        held = [each for each in wallet.sorted_positions() if each.lots and each.contract.number == number]
        if held and chance.random() < 0.55:
            position = chance.choice(held)
            side = SELL if position.lots > 0 else BUY
            position_side = position.side
            lots = chance.randint(1, abs(position.lots) * 3 // 2 + 1)
            flags = FuturesFlag.REDUCE_ONLY if chance.random() < 0.7 else 0
        price = chance.choice((0, round(centre * chance.uniform(0.98, 1.02))))
        if chance.random() < 0.3:
            return self._conditional(account, number, side, lots, price, FuturesTerms(flags, position_side))
        time_in_force = chance.choice((TimeInForce.GTC,) * 5 + (TimeInForce.IOC, TimeInForce.FOK, TimeInForce.GTD))
        end = Attributes(expire_time=self.time + 90 * 10**9) if time_in_force == TimeInForce.GTD else None
        self_trade = chance.randrange(5) * OrderFlag.SELF_TRADE
        terms = FuturesTerms(flags, position_side) if flags or position_side else None
        return self._new(
            account, number, side, lots, price, time_in_force, attributes=end, flags=self_trade, futures=terms
        )

    def _conditional(self, account, number, side, lots, price, terms):
        chance = self.chance
        centre = self.centres[number]
        flags = terms.flags | chance.choice((0, 0, FuturesFlag.BY_MARK))
        flags |= chance.choice((0, 0, 0, FuturesFlag.ENDS_WITH_POSITION))
        upwards = 1 if side == BUY else -1
        distance = round(centre * chance.uniform(-0.003, 0.04))
        roll = chance.random()
        if roll < 0.45:
            given = {"stop_price": centre + upwards * distance}
        elif roll < 0.7:
            given = {"stop_price": centre - upwards * distance, "flags": AttributeFlag.TAKE_PROFIT}
        else:
            given = {"trail": Trail.PERCENT, "stop_price": chance.randint(10, 300)}
            if roll < 0.85:
                given |= {"flags": AttributeFlag.ACTIVATION, "min_quantity": centre - upwards * distance}
        if "trail" not in given and not price and chance.random() < 0.4:
            flags |= FuturesFlag.CLOSE_POSITION
            lots = 0
        if has_date := chance.random() < 0.15:
            given["expire_time"] = self.time + AN_HOUR
        return self._new(
            account,
            number,
            side,
            lots,
            price,
            TimeInForce.GTD if has_date else TimeInForce.GTC,
            ord_type=OrdType.STOP_LIMIT if price else OrdType.STOP,
            attributes=Attributes(**given),
            futures=FuturesTerms(flags, terms.position_side),
        )
