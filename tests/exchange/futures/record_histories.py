"""Lets a release record histories of futures at its newest level; docs/internals/releasing.md has the command."""

import random
from itertools import count

from futures_tools import (
    AN_HOUR,
    BOTH,
    BUY,
    CONTRACTS,
    MAKER,
    OTHER_MAKER,
    SELL,
    TRADERS,
    USDT,
    deposit,
    own_rate,
    random_history,
)
from stored_histories import HISTORIES, SNAPSHOT_INTERVAL, StoredBatch, execute, write_histories

from matchengine.exchange.codec import Attributes, CommandRecord, FuturesTerms, amount_fields, pack_batch, pack_setting
from matchengine.exchange.layout import KIND_ORDERS, KIND_RULES, KIND_TIME
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import (
    NO_OWN_RATE,
    AttributeFlag,
    CommandType,
    FuturesCommand,
    FuturesFlag,
    Limit,
    OrderFlag,
    OrdType,
    TimeInForce,
    Trail,
)

#: By then, a random history has its contracts, its wallets and its first trades.
FIRST_EPISODE = 25


class Recorder:
    """Adds episodes with many orders of one account to a random history."""

    def __init__(self, seed):
        self.seed = seed
        self.chance = random.Random(seed)
        self.engine = MatchingEngine(seed, is_recorded=True)
        self.ids = count(1_000_000)
        self.batches = []

    def record(self):
        episodes = [self.ladder, self.ladder, self.trailing_stops, self.limits, self.collusion, self.time_repair]
        episodes += [self.own_rates]
        for step in random_history(self.seed, self.engine, 100):
            self.time = step.time
            self.execute(step.batch)
            if len(self.batches) >= FIRST_EPISODE and self.chance.random() < 0.12:
                self.choose_position()
                self.chance.choice(episodes)()
        while len(self.batches) % SNAPSHOT_INTERVAL:
            self.send([])
        return self.batches

    def choose_position(self):
        """Choose whom the next episode is about, and add to that position."""
        self.account = self.chance.choice(TRADERS)
        self.number = self.chance.choice(CONTRACTS)
        self.opening, self.closing = self.chance.sample((BUY, SELL), 2)
        self.position_side = self.opening if self.engine.futures.wallet(self.account).is_hedged else BOTH
        contract = self.engine.futures.markets[self.number].contract
        self.centre = contract.mark // contract.marks_per_tick
        #: Worth about 20 USDT.
        self.lots = 20 * USDT // (self.centre * contract.unit) + 1
        self.execute(deposit(self.account, 100 * USDT))
        self.send([CommandRecord(FuturesCommand.TRANSFER, account=self.account, **amount_fields(100 * 10**18))])
        self.send([CommandRecord(CommandType.CANCEL_ALL, instrument=self.number, account=MAKER)])
        self.trade(self.opening, self.chance.randint(10, 60), self.centre)

    def ladder(self):
        """Reduce-only and plain orders share prices, and exceed the position while it changes."""
        chance = self.chance
        for _ in range(3):
            self.send([self.rung() for _ in range(chance.randint(4, 14))])
            orders = [each for each in self.engine.open_orders(self.account) if each.instrument == self.number]
            self.send([self.amendment(each) for each in chance.sample(orders, min(len(orders), 5))])
            self.trade(chance.choice((BUY, SELL)), chance.randint(1, 12), self.centre)
            self.send([self.order(OTHER_MAKER, chance.choice((BUY, SELL)), chance.randint(1, 12))])

    def rung(self):
        chance = self.chance
        side = chance.choice((self.opening, self.closing, self.closing, self.closing))
        is_reducing = side == self.closing and chance.random() < 0.6
        price = self.away(side, chance.randint(1, 6))
        return self.own_order(side, chance.randint(1, 9), price, FuturesFlag.REDUCE_ONLY if is_reducing else 0)

    def amendment(self, order):
        named = {"account": order.account, "instrument": order.instrument, "orig_cl_ord_id": order.cl_ord_id}
        price = self.chance.choice((order.price, self.away(order.side, self.chance.randint(-1, 6))))
        replacement = CommandRecord(
            CommandType.REPLACE, price=price, quantity=self.chance.randint(1, 15) * self.lots, **named
        )
        reduction = CommandRecord(CommandType.REDUCE, quantity=self.lots, **named)
        return self.chance.choice((replacement, replacement, reduction, CommandRecord(CommandType.CANCEL, **named)))

    def trailing_stops(self):
        """Stops begin to trail at different prices, between sweeps in both directions."""
        for _ in range(3):
            self.send([self.trailing_stop() for _ in range(self.chance.randint(2, 6))])
            self.sweep(self.chance.choice((BUY, SELL)))

    def trailing_stop(self):
        chance = self.chance
        side = chance.choice((self.opening, self.closing, self.closing))
        given = {"trail": Trail.PERCENT, "stop_price": chance.choice((10, 10, 25, 50, 100, 200))}
        if chance.random() < 0.4:
            given |= {"flags": AttributeFlag.ACTIVATION, "min_quantity": self.away(side, chance.randint(1, 10))}
        flags = chance.choice((0, FuturesFlag.REDUCE_ONLY)) | chance.choice((0, 0, FuturesFlag.BY_MARK))
        return self.own_order(side, 1, 0, flags, ord_type=OrdType.STOP, attributes=Attributes(**given))

    def limits(self):
        """A limit meets a stop, new orders, and an order that closes."""
        choices = [
            (Limit.MAX_ORDERS, 3, 0),
            (Limit.MAX_RATE, 2, 0),
            (Limit.MAX_ORDER_QUANTITY, 4 * self.lots, self.number),
            (Limit.MAX_ORDER_AMOUNT, 4 * self.lots * self.centre, self.number),
            (Limit.MAX_POSITION, 6 * self.lots, self.number),
        ]
        limit, value, number = self.chance.choice(choices)
        self.execute(pack_batch(pack_setting(CommandType.SET_LIMIT, limit, value, number, self.account), KIND_RULES))
        stop = {"ord_type": OrdType.STOP, "attributes": Attributes(stop_price=self.away(self.opening, 1))}
        self.send([self.own_order(self.closing, 0, 0, FuturesFlag.CLOSE_POSITION, **stop)])
        self.send([self.rung() for _ in range(6)])
        self.sweep(self.closing)
        self.send([self.own_order(self.closing, 10, 0, FuturesFlag.REDUCE_ONLY)])
        if self.chance.random() < 0.7:
            self.execute(pack_batch(pack_setting(CommandType.SET_LIMIT, limit, 0, number, self.account), KIND_RULES))

    def own_rates(self):
        """Fee rates of the account and of the makers are set or cleared while their orders rest."""
        self.send([self.rung() for _ in range(6)])
        for account in (self.account, MAKER, OTHER_MAKER):
            for limit in (Limit.MAKER_FEE, Limit.TAKER_FEE):
                rate = self.chance.choice((NO_OWN_RATE, -1, 0, 100, 900, 30_000))
                self.execute(own_rate(account, limit, rate, instrument=self.number))
        self.sweep(self.opening)
        self.trade(self.chance.choice((BUY, SELL)), self.chance.randint(1, 12), self.centre)

    def collusion(self):
        """The account closes far from the mark, with a friend or with itself."""
        price = self.away(self.opening, self.chance.choice((40, 200, 600)))
        self.send([CommandRecord(CommandType.CANCEL_ALL, instrument=self.number)], KIND_RULES)
        bid = self.chance.choice((self.order(MAKER, self.opening, 50, price), self.own_order(self.opening, 20, price)))
        self.send([bid, self.own_order(self.closing, 50, price, FuturesFlag.REDUCE_ONLY)])
        self.send([self.order(MAKER, SELL, 1, self.centre), self.order(OTHER_MAKER, BUY, 1, self.centre)])

    def time_repair(self):
        """The clock jumps past a funding time, which the history later reaches again."""
        jump = self.chance.choice((4, 8, 20)) * AN_HOUR
        self.time += jump
        self.send([])
        self.time -= jump
        self.send([], KIND_TIME)

    def sweep(self, side):
        resting = BUY + SELL - side
        quotes = [self.order(MAKER, resting, 3, self.away(resting, step)) for step in range(1, 9)]
        self.send([*quotes, self.order(OTHER_MAKER, side, self.chance.randint(6, 24))])

    def trade(self, side, size, price):
        taker = self.own_order(side, size, price, flags=self.chance.randrange(5) * OrderFlag.SELF_TRADE)
        self.send([self.order(MAKER, BUY + SELL - side, size, price), taker])

    def away(self, side, thousandths):
        """The price that is so far from the centre, on that side of the book."""
        distance = self.centre * thousandths // 1000
        return self.centre - distance if side == BUY else self.centre + distance

    def own_order(self, side, size, price, futures_flags=0, **others):
        terms = FuturesTerms(futures_flags, self.position_side)
        return self.order(self.account, side, size, price, futures=terms, **others)

    def order(self, account, side, size, price=0, **others):
        others.setdefault("ord_type", OrdType.LIMIT if price else OrdType.MARKET)
        return CommandRecord(
            CommandType.NEW,
            side,
            time_in_force=TimeInForce.GTC,
            instrument=self.number,
            account=account,
            cl_ord_id=next(self.ids),
            price=price,
            quantity=size * self.lots,
            **others,
        )

    def send(self, commands, kind=KIND_ORDERS):
        self.execute(pack_batch(b"".join(each.pack() for each in commands), kind))

    def execute(self, packed):
        _, checksum = execute(self.engine, packed, self.time, len(self.batches) + 1)
        self.batches.append(StoredBatch(packed, self.time, checksum))


if __name__ == "__main__":
    write_histories(NEWEST_LEVEL, [Recorder(seed).record() for seed in range(HISTORIES)])
