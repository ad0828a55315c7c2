"""Accounts that play to win: they collude at any price and size, in thin and empty books, under any limits."""

import random
from decimal import Decimal
from fractions import Fraction
from functools import partial

import pytest
from futures_tools import BOTH, BUY, FUND, MAKER, SELL, Desk, own_rate, seeds
from implementations import ReferenceEngine, restored

from matchengine.exchange import levels
from matchengine.exchange.codec import pack_batch, pack_setting
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import NO_OWN_RATE, CommandType, Limit, Rule, TimeInForce
from matchengine.v1 import exchange_pb2 as pb

FRIENDS = (1, 2, 3)
SYMBOLS = ("C", "D")
TIMES_IN_FORCE = (TimeInForce.GTC,) * 4 + (TimeInForce.IOC, TimeInForce.FOK)


class ReplicatedDesk(Desk):
    """The reference book executes each batch too, and is restored from its snapshot now and then."""

    def __init__(self, level, **terms):
        self.replica = ReferenceEngine(2, level=level)
        self.batches = 0
        super().__init__(build=partial(MatchingEngine, level=level), **terms)

    def execute(self, batch):
        rows = super().execute(batch)
        assert self.replica.execute(batch, self.time) == self.answer
        self.batches += 1
        if not self.batches % 25:
            self.replica.restore([*self.replica.snapshot()])
        return rows


def quantity(lots):
    return str(Decimal(lots).scaleb(-3))


def held_lots(desk, account, position_side=BOTH, symbol="C"):
    number = desk.engine.find_instrument(symbol).number
    position = desk.engine.futures.wallet(account).positions.get((number, position_side))
    return position.lots if position else 0


def worth(desk, account):
    """Its spot balance, its wallets, and its exact profit at the marks."""
    wallet = desk.engine.futures.wallet(account)
    total = desk.engine.balance(account, 1).free + wallet.total
    for each in wallet.positions.values():
        contract = each.contract
        total += Fraction(each.lots * contract.mark * contract.unit, contract.marks_per_tick) - each.cost
    return total


def set_limit(desk, limit, value):
    instrument = int(limit >= Limit.MAX_ORDER_QUANTITY)
    desk.execute(pack_batch(pack_setting(CommandType.SET_LIMIT, limit, value, instrument, 1), KIND_RULES))


# --- the fund pays only for a move of the mark -----------------------------------------------


class Collusion:
    def __init__(self, seed, level):
        chance = self.chance = random.Random(seed)
        fees = {"maker_fee": chance.choice((0, 200, 20_000)), "taker_fee": chance.choice((0, 500, 500, 20_000))}
        desk = self.desk = ReplicatedDesk(level, **fees)
        desk.list("D", "0.1", "0.001", **fees)
        desk.fund(FUND, chance.choice(("1", "1000000")))
        self.marks = dict.fromkeys(SYMBOLS, 1000.0)
        for account in FRIENDS:
            desk.hedge(account, hedge_mode=chance.random() < 0.4)
            for symbol in SYMBOLS:
                desk.isolate(account, symbol=symbol, isolated=chance.random() < 0.5)
                desk.set_leverage(account, chance.choice((5, 20, 125)), symbol=symbol)

    def move_marks(self):
        for symbol in SYMBOLS:
            self.marks[symbol] *= 1 + self.chance.choice((0.001, 0.02, 0.2)) * self.chance.uniform(-1, 1)
            self.desk.set_mark(f"{self.marks[symbol]:.8f}", symbol=symbol)

    def price(self, symbol):
        width = self.chance.choice((0, 0, 0.002, 0.01, 0.05, 0.5, 4))
        return f"{self.marks[symbol] * 2 ** self.chance.uniform(-width, width):.1f}"

    def order(self, account, symbol, side, lots, price):
        chance = self.chance
        terms = {"symbol": symbol, "self_trade": chance.choice((0, 0, 0, 2, 4))}
        if self.desk.engine.futures.wallet(account).is_hedged:
            terms["position_side"] = chance.choice((1, 2))
        held = held_lots(self.desk, account, terms.get("position_side", BOTH), symbol)
        closes = held < 0 if side == BUY else held > 0
        if closes and chance.random() < 0.7:
            lots = chance.choice((abs(held), chance.randint(1, abs(held))))
            terms["reduce_only"] = chance.random() < 0.5
        if chance.random() < 0.1:
            terms["stop_price"] = self.price(symbol)
        elif price:
            terms["time_in_force"] = chance.choice(TIMES_IN_FORCE)
        self.desk.order(account, side, quantity(lots), price, **terms)

    def act(self):
        chance = self.chance
        desk = self.desk
        account = chance.choice(FRIENDS)
        symbol = chance.choice(("C", "C", "D"))
        price = self.price(symbol)
        roll = chance.random()
        if roll < 0.07:
            shown = desk.wallet(account).withdrawable
            if Decimal(shown):
                assert not desk.transfer(account, f"-{shown}")[0].reason, "what is shown cannot be withdrawn"
        elif roll < 0.12:
            desk.move_margin(account, str(chance.randint(-50, 50)), symbol=symbol, position_side=chance.randrange(3))
        elif roll < 0.2:
            desk.send(*[pb.Command(account=each, cancel_all=pb.CancelAll()) for each in FRIENDS])
        elif roll < 0.3 and (orders := desk.engine.open_orders(account)):
            order = chance.choice(orders)
            name = desk.engine.text_id(account, order.cl_ord_id)
            amendment = pb.ReplaceOrder(orig_text_id=name, price=price)
            desk.send(pb.Command(account=account, symbol=SYMBOLS[order.instrument - 1], replace=amendment))
        elif roll < 0.4 and desk.engine.level >= levels.ACCOUNT_FEES:
            limit = chance.choice((Limit.MAKER_FEE, Limit.TAKER_FEE))
            rate = chance.choice((NO_OWN_RATE, 0, 900, 30_000, 100_000))
            desk.execute(own_rate(account, limit, rate, instrument=SYMBOLS.index(symbol) + 1))
        else:
            side = chance.choice((BUY, SELL))
            lots = chance.choice((1, 100, 400, 1900, 9000))
            self.order(account, symbol, side, lots, price)
            if chance.random() < 0.7:
                self.order(chance.choice(FRIENDS), symbol, BUY + SELL - side, lots, chance.choice((price, "")))


def collude(seed, level):
    game = Collusion(seed, level)
    desk = game.desk
    for _ in range(6):
        game.move_marks()
        for account in FRIENDS:
            desk.fund(account, "100")
        for _ in range(25):
            friends = sum(worth(desk, each) for each in FRIENDS)
            fund = worth(desk, FUND)
            game.act()
            assert sum(worth(desk, each) for each in FRIENDS) <= friends, "the friends have gained"
            assert worth(desk, FUND) >= fund, "the fund has paid"
    assert desk.engine.totals()[2], "nobody has traded"
    assert restored(desk.engine).state_hash() == desk.replica.state_hash()


@seeds(4, 16)
def test_nobody_gains_by_trading_while_the_marks_stand_still(seed):
    collude(seed, levels.NEWEST_LEVEL)


# --- no limit blocks the way out -------------------------------------------------------------


def leave(seed, level):
    """Build a position, come near its liquidation, use up every limit, and close it in an ordinary book."""
    chance = random.Random(seed)
    desk = ReplicatedDesk(level)
    side = chance.choice((BUY, SELL))
    closing = BUY + SELL - side
    sign = 1 if side == BUY else -1
    position_side = chance.choice((BOTH, side))
    terms = {"position_side": int(position_side)}
    desk.fund(1, "56")
    desk.hedge(1, hedge_mode=position_side != BOTH)
    desk.isolate(1, isolated=chance.random() < 0.5)
    desk.set_mark("1000")
    desk.fill(1, side, "1", "1000", **terms)
    desk.order(1, side, "0.002", str(1000 - sign * 500), **terms)
    desk.order(1, closing, chance.choice(("0.002", "1")), str(1000 + sign * 100), **terms)
    mark = 1000 - sign * chance.choice((1, 20, 45))
    way = chance.choice(("market", "limit", "stop", "stop limit", "closing stop", "trailing stop"))
    price = str(mark - sign * chance.choice((1, 900))) if "limit" in way else ""
    if way == "closing stop":
        desk.order(1, closing, "", stop_price=str(mark), by_mark=True, close_position=True, **terms)
    elif "stop" in way:
        trigger = {"trail": "1"} if way == "trailing stop" else {"stop_price": str(mark)}
        desk.order(1, closing, "1", price, by_mark=True, reduce_only=chance.random() < 0.5, **trigger, **terms)
    limits = Limit.MAX_ORDERS, Limit.MAX_ORDER_QUANTITY, Limit.MAX_ORDER_AMOUNT, Limit.MAX_POSITION
    if "stop" in way:
        set_limit(desk, Limit.MAX_RATE, 1)
        desk.order(1, side, "0.002", str(1000 - sign * 500), **terms)
    for limit in chance.sample(limits, chance.randint(1, len(limits))):
        set_limit(desk, limit, 1)
    for distance in 0, 1:
        desk.order(MAKER, side, "0.5", str(mark - sign * distance))
    desk.execute(pack_batch(pack_setting(CommandType.SET_RULE, Rule.MAX_QUANTITY, chance.randrange(2), 1), KIND_RULES))
    desk.set_mark(str(mark))
    if "stop" not in way:
        desk.order(1, closing, "1", price, reduce_only=chance.random() < 0.5, **terms)
    assert not held_lots(desk, 1, position_side), f"the way out is blocked for a {way} order"
    assert not held_lots(desk, FUND)


@seeds(20, 40)
def test_no_limit_blocks_the_way_out(seed):
    leave(seed, levels.NEWEST_LEVEL)


def outgrow(seed, level):
    """Use exits, stops and amendments to get beyond the limits."""
    chance = random.Random(seed)
    desk = ReplicatedDesk(level)
    desk.fund(1, "100000")
    desk.trade_at("1000")
    max_orders = chance.randint(2, 6)
    set_limit(desk, Limit.MAX_ORDERS, max_orders)
    set_limit(desk, Limit.MAX_POSITION, 10)
    largest = 0
    for _ in range(200):
        side = chance.choice((BUY, SELL))
        lots = quantity(chance.choice((1, 2, 5, 10, 20)))
        price = str(chance.randint(995, 1005))
        roll = chance.random()
        if roll < 0.35:
            desk.order(MAKER, side, lots, price)
        elif roll < 0.4:
            desk.send(pb.Command(account=chance.choice((1, MAKER)), cancel_all=pb.CancelAll()))
        elif roll < 0.5 and (orders := desk.engine.open_orders(1)):
            name = desk.engine.text_id(1, chance.choice(orders).cl_ord_id)
            amendment = pb.ReplaceOrder(orig_text_id=name, price=price, quantity=lots)
            desk.send(pb.Command(account=1, symbol="C", replace=amendment))
        else:
            stop = {"stop_price": str(chance.randint(995, 1005))} if chance.random() < 0.3 else {}
            desk.order(1, side, lots, chance.choice((price, price, "")), reduce_only=chance.random() < 0.3, **stop)
        largest = max(largest, abs(held_lots(desk, 1)))
        assert len(desk.engine.open_orders(1)) <= max_orders, "the orders are beyond their limit"
    assert 0 < largest <= 10, "the position is beyond its limit"


@seeds(2, 8)
def test_the_way_out_is_no_way_beyond_a_limit(seed):
    outgrow(seed, levels.NEWEST_LEVEL)


@pytest.mark.parametrize(
    ("game", "fault"), [(collude, "have gained|has paid"), (leave, "is blocked"), (outgrow, "beyond")]
)
def test_the_opponents_win_at_the_first_level_of_futures(game, fault):
    def play():
        for seed in range(4):
            game(seed, levels.FUTURES)

    with pytest.raises(AssertionError, match=fault):
        play()


@pytest.mark.nightly
@pytest.mark.parametrize("game", [collude, leave, outgrow])
def test_the_opponents_lose_with_fresh_seeds(search, game):
    for seed in search(seconds=30, at_least=30):
        game(seed, levels.NEWEST_LEVEL)
