"""Random batches of every kind.

Rules of this file.  Each seed has its own :class:`Market`: a few prices, quantities, kinds of commands and rules, with
all others left out.  If every history drew from everything, most orders would be rejected, and ties, such as an equal
surplus on both sides of an auction, would hardly ever occur.  After a change here, the digests of
``test_released_histories.py`` have to be computed again.
"""

from exchange_tools import batch, instrument_batch, limits_batch, rules_batch, terms, text_batch

from matchengine.exchange.client_ids import number_of
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_RULES, TERMS, VERSION
from matchengine.exchange.types import (
    A_DAY,
    MAX_INT64,
    CommandType,
    Limit,
    Listing,
    OrderFlag,
    OrdType,
    Phase,
    Rule,
    Side,
    TimeInForce,
)

EDGES = (-MAX_INT64 - 1, -1, 0, 1, 100, MAX_INT64)
#: Their sums and products exceed 64 bits.
EXTREMES = (1, 2, 3, 7, 2**31, 2**32, MAX_INT64 // 3, MAX_INT64 // 2, MAX_INT64 // 2 + 1, MAX_INT64 - 1, MAX_INT64)
PRICES = (
    *(range(96, 105), range(96, 105), range(99, 102), range(80, 121, 10), (190, 195, 199, 200, 210), range(1, 7)),
    *(range(80, 121), range(7, 9000, 61), range(MAX_INT64 - 6, MAX_INT64 + 1), EXTREMES),
)
QUANTITIES = (range(1, 13), range(1, 13), range(1, 13), (100,), (1, 2), (1, 1, 1, 2, 40), range(5, 400, 5), EXTREMES)
TEXTS = ("a", "order-7", "007", "9223372036854775808", "x" * 36, *(f"~{number}!" for number in range(35)))
#: For each field of a command, and of attributes, values at the borders of what is valid and of what it can hold.
ODD_COMMAND = (
    (0, *CommandType, 255),
    (0, 1, 2, 3, 255),
    (0, 0x02, 0x10, 0x11, 0x12, 0x13, 0x1F, 0x21, 0x22, 0x31, 0x33, 0x42, 0x52, 0x62, 0x72, 0x74, 0x92, 0xFF),
    (0, 1, 2, 3, 4, 20, 28, 32, 64, 128, 192, 255),
    (0, 1, 2, 3, 4, 2**31, 2**32 - 1),
    (0, 1, 2**31, 2**32 - 1),
    (1, 11, 24, 42, 63, 65, 65, 99, 256 + 11, 2**32 - 1),
    *2 * [(0, 1, 2, 2**63, 2**64 - 1)],
    *2 * [EDGES],
)
ODD_ATTRIBUTES = (
    (CommandType.TERMS,),
    (0, 1, 2, 3, 255),
    (0, 2, 3, 4, 5, 8, 10, 12, 13, 14, 15, 138),
    (1, -1, 100, 101, -100, -101, 2**31 - 1, -(2**31)),
    (*EDGES, 9_999, 10_000),
    *3 * [EDGES],
    (0, 1, 2, 2**64 - 1),
)
SCHEDULE = (Rule.CONTINUOUS_AT, Rule.PRE_OPEN_AT, Rule.OPENING_AUCTION_AT, Rule.CLOSING_AUCTION_AT, Rule.CLOSED_AT)
AUCTIONS = (Phase.PRE_OPEN, Phase.OPENING_AUCTION, Phase.CLOSING_AUCTION, Phase.VOLATILITY_AUCTION)
BANDS = (Rule.BAND, Rule.STATIC_BAND, Rule.REFERENCE_PRICE, Rule.CANCEL_BEYOND_BAND, Rule.AUCTION_TIME)
BAND, PHASE, STEPS = (Rule.BAND, Rule.AUCTION_TIME), (Rule.PHASE,), (Rule.PRICE_STEP,)
SHARES, FEES = (Rule.PRO_RATA, Rule.MIN_SHARE, Rule.TOP_ORDER), (Rule.POSITIONS, Rule.MAKER_FEE, Rule.TAKER_FEE)
#: Rules that act together.
RULE_FAMILIES = (
    *(PHASE, PHASE, PHASE, BAND, BANDS, SCHEDULE, SHARES, FEES, FEES, STEPS),
    (Rule.LOW_PRICE, Rule.HIGH_PRICE),
    (Rule.MIN_QUANTITY, Rule.MAX_QUANTITY, Rule.MIN_AMOUNT),
    *((rule,) for rule in (Rule.MAX_AMOUNT, Rule.COLLAR, Rule.PRICE_DIGITS, Rule.REPRICE_POST_ONLY)),
    *((rule,) for rule in (Rule.REFRESH_SEED, Rule.ANONYMOUS)),
)
LIMITS = (
    *(Limit.BLOCKED, Limit.GROUP, Limit.GROUP, Limit.MAX_ORDERS, Limit.MAX_RATE),
    *(Limit.MAX_ORDER_QUANTITY, Limit.MAX_ORDER_AMOUNT, Limit.MAX_POSITION),
)
GTC, DAY, GTD, IOC, FOK = TimeInForce.GTC, TimeInForce.DAY, TimeInForce.GTD, TimeInForce.IOC, TimeInForce.FOK


class Market:
    """Makes batches from few names and numbers, so that orders meet, end, and are named again.

    This one has two instruments and a little of everything; :meth:`vary` makes it a special one.
    """

    def __init__(self, chance):
        self.chance, self.pick = chance, chance.choice
        self.time, self.pace, self.most = 0, 1, 40
        self.instruments, self.accounts, self.names = (1, 1, 1, 2), (1, 2), range(1, 17)
        self.prices, self.quantities = PRICES[0], QUANTITIES[0]
        #: How far prices reach into the other side, as a part of all prices.
        self.overlap = 0.5
        self.self_trades, self.lasting = (0, 0, 0, 0, 1, 2, 3, 4), (GTC, GTC, GTC, DAY, GTD)
        #: Of the commands that have odd fields, the batches that operators send, and the texts that are left out.
        self.odd_share, self.setting_share, self.untold_share = 0.08, 0.2, 0
        self.rules, self.limits = RULE_FAMILIES, LIMITS
        self.texts, self.is_collecting = {}, chance.random() < 0.6
        #: (account, name, instrument, side, price, quantity) of orders that may be open.
        self.orders = []
        self.makers = [
            *(self._limit, self._limit, self._limit, self._immediate, self._market, self._post_only, self._iceberg),
            *(self._stop, self._trailing_stop, self._oco, self._pegged, self._floating, self._for_auction),
            *(self._cancel, self._cancel, self._reduce, self._replace, self._replace, self._replace),
            self._mass_cancel,
        ]

    def vary(self):
        """Choose the numbers, and leave out most of what can happen."""
        chance, pick = self.chance, self.pick
        self.pace = pick((1, 1, 10**8, 10**8, A_DAY // 40, A_DAY // 5))
        self.most = pick((3, 12, 12, 30, 60))
        self.accounts = pick(((1,), (1, 2), (1, 2, 3), (0, 1, 2**32 - 1), [chance.getrandbits(32) for _ in range(90)]))
        self.names = pick((range(1, 17), range(1, 99), range(1, 2**62), range(2**64 - 99, 2**64)))
        if chance.random() < 0.3:
            self.use_texts()
        self.prices, self.quantities, self.overlap = pick(PRICES), pick(QUANTITIES), pick((0.05, 0.2, 0.5))
        self.self_trades = pick(((0,), (0,), self.self_trades, (0, chance.randint(1, 4)), (1, 2, 3, 4)))
        self.lasting = pick(((GTC,), self.lasting, (GTC, GTD)))
        self.odd_share, self.setting_share = pick((0, 0, 0.02, 0.2)), pick((0.05, 0.2, 0.4))
        self.untold_share = pick((0, 0.3))
        makers, rules, limits = pick(self._themes())
        self.rules = [*rules, *chance.sample(RULE_FAMILIES, pick((0, 1, 2, 5)) or int(not rules))]
        self.limits = [*limits, *chance.sample(LIMITS, pick((0, 0, 1, 3)))]
        self.makers = [self._limit, self._limit, *makers, *chance.sample(self.makers, pick((0, 2, 4, 8, 20)))]
        if rules == [PHASE, PHASE, PHASE]:
            # Auctions are decided by ties, and by a last price among those that tie.
            self.prices, self.quantities = pick(PRICES[2:6]), pick(((100,), (100,), (1, 2), self.quantities))
            self.overlap, self.setting_share, self.most = 0.5, 0.3, pick((6, 12))

    def _themes(self):
        """(makers of commands, families of rules, limits) that act on each other."""
        stops, takers = [self._stop, self._trailing_stop], [self._market, self._immediate]
        amounts = [(Rule.MAX_AMOUNT,), (Rule.COLLAR,)]
        return [
            *2 * [([], [], [])],
            *2 * [([*6 * [self._limit], self._cancel, self._cancel], [PHASE, PHASE, PHASE], [])],
            ([self._for_auction, self._iceberg, self._stop], [PHASE, PHASE, PHASE], []),
            ([self._for_auction, self._floating, self._replace, *stops], [PHASE, SCHEDULE, FEES], []),
            ([*3 * [self._floating], self._post_only, self._stop, self._replace], [BAND, STEPS], [Limit.MAX_POSITION]),
            ([self._floating, *takers, *stops], [BANDS, BANDS], []),
            ([self._floating, self._replace, self._replace, self._oco], [BANDS, BAND], []),
            ([self._market, self._floating, *takers, *stops], amounts, [Limit.MAX_ORDER_AMOUNT]),
            ([self._iceberg, self._iceberg, self._replace, *takers], [SHARES, (Rule.REFRESH_SEED,)], [Limit.GROUP]),
            ([self._oco, self._oco, self._replace, self._reduce, self._mass_cancel, *stops], [], []),
            ([self._replace, self._replace, self._mass_cancel, self._stop], [FEES], LIMITS),
            ([self._post_only, self._pegged, self._replace], [(Rule.REPRICE_POST_ONLY,), STEPS], []),
        ]

    def use_texts(self):
        """Let most client ids be texts."""
        self.texts = {number_of(text): text for text in TEXTS}
        self.names = (*self.texts, *range(1, 20))

    def follow(self, engine, time):
        """Learn the time, the instruments and the open orders, so that few commands miss them."""
        listed = [each.number for each in engine.instruments if not engine.is_delisted(each.number)] or [1]
        self.time, self.instruments = min(max(time, engine.time), MAX_INT64), (listed[0], listed[0], *listed)
        self.is_collecting = bool(engine.rule(listed[0], Rule.PHASE))
        if self.chance.random() < 0.05:
            self.instruments += (self.chance.randint(1, len(engine.instruments) + 1),)
        self.orders = [
            (each.account, each.cl_ord_id, each.instrument, each.side, each.price, each.leaves_qty)
            for account in self._some(self.accounts, 3)
            for each in engine.open_orders(account, 0, 30)
        ]

    def batch(self):
        """A packed batch of up to ``most`` commands, or one of rules or limits."""
        if self.chance.random() < self.setting_share:
            return self.limits_batch() if self.limits and self.chance.random() < 0.3 else self.rules_batch()
        records = b"".join(self.command() for _ in range(self.chance.randint(1, self.most)))
        if not self.texts:
            return batch(records)
        named = [(each[5], name) for each in COMMAND.iter_unpack(records) for name in each[7:9] if name in self.texts]
        texts = [(account, self.texts[name]) for account, name in named if self.chance.random() >= self.untold_share]
        if self._is_odd():
            texts.append((1, self.pick(("12", "x" * 37, "", "a b"))))
        return text_batch(texts, records)

    def command(self):
        """The records of one command."""
        records = self.pick(self.makers)()
        while self._is_odd():
            if self.chance.random() < 0.3:
                attributes = records[: -COMMAND.size] or terms()
                records = self._odd(TERMS, attributes, ODD_ATTRIBUTES) + records[-COMMAND.size :]
            else:
                records = records[: -COMMAND.size] + self._odd(COMMAND, records[-COMMAND.size :], ODD_COMMAND)
        return records

    def _is_odd(self):
        return self.chance.random() < self.odd_share

    def _odd(self, form, record, values):
        fields = list(form.unpack(record))
        # Often two, because the order of the checks decides which fault is reported.
        for place in self._some(range(len(fields)), self.pick((1, 1, 2, 3))):
            fields[place] = self.pick(values[place])
        return form.pack(*fields)

    def _some(self, things, most):
        return self.chance.sample(things, min(most, len(things)))

    # --- numbers ---------------------------------------------------------------------------

    def _price(self, side):
        place = int(self.chance.random() * (0.5 + self.overlap) * len(self.prices))
        return self.prices[place if side == Side.BUY else -1 - place]

    def _quantity(self):
        return self.pick(self.quantities)

    def _distance(self):
        return abs(self.pick(self.prices) - self.pick(self.prices)) or 1

    def _amount(self):
        return min(self.pick(self.prices) * self._quantity(), MAX_INT64)

    def _duration(self):
        return self.pace * self.pick((1, 2, 3, 5, 10, 30))

    def _name(self):
        return self.pick(self.names)

    def _open_order(self):
        if self.orders and self.chance.random() < 0.9:
            return self.pick(self.orders)
        return self.pick(self.accounts), self._name(), 1, Side.BUY, self.pick(self.prices), self._quantity()

    # --- new orders ------------------------------------------------------------------------

    def _new(self, ord_type, tif=None, *, flags=0, place=None, has_price=True, quantity=None, **attributes):
        """``place`` is (account, instrument, side)."""
        pick = self.pick
        account, instrument, side = place or (pick(self.accounts), pick(self.instruments), pick((1, 2)))
        taken = {order[1] for order in self.orders if order[0] == account}
        name = next((name for _ in range(3) if (name := self._name()) not in taken), self._name())
        quantity = quantity or self._quantity()
        price = self._price(side) if has_price and ord_type in (OrdType.LIMIT, OrdType.STOP_LIMIT) else 0
        tif = pick(self.lasting) if tif is None else tif
        if tif == GTD:
            attributes["end"] = min(self.time + self._duration(), MAX_INT64)
        flags |= pick(self.self_trades) * OrderFlag.SELF_TRADE
        self.orders.append((account, name, instrument, side, price, quantity))
        how = ord_type | tif << 4
        record = COMMAND.pack(CommandType.NEW, side, how, flags, instrument, account, 0, name, 0, price, quantity)
        return terms(**attributes) + record if attributes else record

    def _limit(self):
        return self._new(OrdType.LIMIT)

    def _immediate(self):
        if self.chance.random() < 0.6:
            return self._new(OrdType.LIMIT, self.pick((IOC, FOK)))
        least, quantity = sorted((self._quantity(), self._quantity()))
        return self._new(self.pick((2, 2, 1)), self.pick((IOC, GTC, FOK)), quantity=quantity, least=least)

    def _market(self):
        return self._new(OrdType.MARKET, self.pick((GTC, GTC, IOC, FOK, DAY)))

    def _post_only(self):
        return self._new(OrdType.LIMIT, flags=OrderFlag.POST_ONLY)

    def _iceberg(self):
        quantity = self._quantity()
        return self._new(OrdType.LIMIT, quantity=quantity, display=quantity // self.pick((1, 2, 3, 7, 100)) or 1)

    def _stop(self, **more):
        if self.chance.random() < 0.2:
            return self._new(OrdType.STOP_LIMIT, stop=self.pick(self.prices), display=self._quantity() // 3, **more)
        return self._new(self.pick((OrdType.STOP, OrdType.STOP_LIMIT)), stop=self.pick(self.prices), **more)

    def _trailing_stop(self, **more):
        trail, distance = self.pick(((1, self._distance()), (1, 1), (2, self.pick((50, 100, 250, 9_999)))))
        return self._new(self.pick((OrdType.STOP, OrdType.STOP_LIMIT)), trail=trail, stop=distance, **more)

    def _oco(self):
        account, name, instrument, side, *_ = self._open_order()
        leg = {"place": (account, instrument, side), "partner": name}
        if self.chance.random() < 0.6:
            return self.pick((self._stop, self._stop, self._trailing_stop))(**leg)
        return self._new(OrdType.LIMIT, least=self.pick((0, 0, 0, 1)), display=self.pick((0, 0, 2)), **leg)

    def _pegged(self, pegs=(2, 4, 5)):
        pick = self.pick
        more = {"flags": pick((0, 0, 0, 0, OrderFlag.POST_ONLY)), "has_price": pick((False, True))}
        tif = pick((None, None, None, None, None, IOC, TimeInForce.AT_THE_CLOSE))
        return self._new(OrdType.LIMIT, tif, peg=pick(pegs), offset=pick((0, 0, 0, -2, -1, 1, 2)), **more)

    def _floating(self):
        return self._pegged((10, 10, 12, 13))

    def _for_auction(self):
        tif = self.pick((TimeInForce.AT_THE_OPENING, TimeInForce.AT_THE_CLOSE))
        more = self.pick(({}, {}, {}, {"display": self._quantity() // 2}, {"flags": OrderFlag.POST_ONLY}))
        return self._new(OrdType.LIMIT, tif, **more)

    # --- commands on open orders -----------------------------------------------------------

    def _amendment(self, kind, order, flags=0, name=0, price=0, quantity=0):
        account, orig, instrument, *_ = order
        instrument = self.pick((0, 0, instrument))
        return COMMAND.pack(kind, 0, 0, flags, instrument, account, 0, name, orig, price, quantity)

    def _cancel(self):
        return self._amendment(CommandType.CANCEL, self._open_order(), name=self.pick((0, 0, self._name())))

    def _reduce(self):
        order = self._open_order()
        return self._amendment(CommandType.REDUCE, order, quantity=self.pick((1, order[5], self._quantity())))

    def _replace(self):
        pick, order = self.pick, self._open_order()
        account, orig, instrument, side, price, leaves = order
        flags = pick((0, 0, 1, 1, 2, 3)) | pick(self.self_trades) * OrderFlag.SELF_TRADE
        flags |= pick((0, 0, 0, 0, OrderFlag.POST_ONLY, OrderFlag.KEEP_PRICE, OrderFlag.KEEP_QUANTITY, 192))
        price = 0 if flags & OrderFlag.KEEP_PRICE else pick((price, self._price(side), pick(self.prices)))
        quantity = 0 if flags & OrderFlag.KEEP_QUANTITY else pick((leaves, leaves - 1 or 1, *2 * [self._quantity()]))
        if self._is_odd():
            price, quantity = pick(((price or 1, quantity), (price, quantity or 1)))
        if flags & OrderFlag.QUANTITY_IS_LEAVES and self.quantities == EXTREMES:
            quantity = quantity and pick((quantity, MAX_INT64))
        if name := pick((0, 0, orig, self._name())):
            self.orders.append((account, name, instrument, side, price, quantity or leaves))
        return self._amendment(CommandType.REPLACE, order, flags, name, price, quantity)

    def _mass_cancel(self):
        pick, kind = self.pick, self.chance.random()
        if kind < 0.5:
            return self._limit()
        timer = terms(end=pick((0, self._duration(), self._duration()))) if kind < 0.75 else b""
        side, instrument = (0, 0) if timer else (pick((0, 0, 1, 2)), pick((0, *self.instruments)))
        account, name = pick(self.accounts), pick((0, self._name()))
        return timer + COMMAND.pack(CommandType.CANCEL_ALL, side, 0, 0, instrument, account, 0, name, 0, 0, 0)

    # --- what operators send ---------------------------------------------------------------

    def rules_batch(self, family=None):
        """Sets rules of one family, or ends the present phase."""
        family = family or self.pick(self.rules)
        rules = [each for rule in family if len(family) == 1 or self.chance.random() < 0.7 for each in self._rule(rule)]
        # Otherwise most histories would spend their time in a halt or an auction.
        if family != PHASE and self.chance.random() < 0.4:
            rules.append((Rule.PHASE, Phase.HALTED if self.chance.random() < 0.1 else Phase.CONTINUOUS))
        if self._is_odd():
            rules.append((self.pick((*range(36), 255)), self.pick((*EDGES, 2, 20, A_DAY + 1, 1_000_001))))
        return self._odd_setting(rules_batch(*rules, instrument=self.pick(self.instruments)))

    def _rule(self, rule):
        pick, prices = self.pick, self.prices
        if rule == Rule.PHASE:
            likely = (Phase.CONTINUOUS,) * 4 if self.is_collecting else AUCTIONS
            return [(rule, pick((*4 * likely, *Phase)))]
        if rule == Rule.PRICE_STEP:
            step, start = pick((1, 2, 2, 3, 5)), min(pick(prices) // 30 * 30, MAX_INT64)
            ladder = [(rule, 2, 2 * place) for place in range(34)]
            return pick(([(rule, 0, 0), (rule, step, 0), (rule, 2 * step, start)], [(rule, step, start)], ladder))
        if rule in SCHEDULE:
            return [(rule, pick((0, A_DAY, *4 * [(self.time + self._duration()) % A_DAY])))]
        values = {
            Rule.LOW_PRICE: prices[:2],
            Rule.HIGH_PRICE: prices[-2:],
            Rule.MIN_QUANTITY: self.quantities[:3],
            Rule.MAX_QUANTITY: self.quantities[-3:],
            Rule.MIN_AMOUNT: (min(pick(prices) * pick(self.quantities[:3]), MAX_INT64),),
            Rule.MAX_AMOUNT: (max(self._amount(), self._amount()),),
            Rule.AUCTION_TIME: (self._duration(), self.pace, MAX_INT64),
            Rule.REFERENCE_PRICE: prices,
            Rule.MIN_SHARE: (2, self._quantity()),
            Rule.PRICE_DIGITS: (1, 2, 2, 3, 18, 19),
            Rule.REFRESH_SEED: (1, 2**62 + 7, MAX_INT64),
            **dict.fromkeys((Rule.MAKER_FEE, Rule.TAKER_FEE), (1, 150, 12_345, 1_000_000)),
            **dict.fromkeys((Rule.COLLAR, Rule.BAND, Rule.STATIC_BAND), (1, self._distance(), self._distance())),
        }
        return [(rule, pick(values.get(rule, (1,))) if self.chance.random() < 0.8 else 0)]

    def limits_batch(self, limit=None):
        """Sets a limit of some accounts."""
        pick, limit = self.pick, limit or self.pick(self.limits)
        values = {
            Limit.BLOCKED: (0, 0, 0, 0, 1),
            Limit.GROUP: (0, 7, 7, 1, MAX_INT64),
            Limit.MAX_ORDERS: (0, 2, 4, 9, 30),
            Limit.MAX_RATE: (0, 9, 30, 200),
            Limit.MAX_ORDER_QUANTITY: (0, *self.quantities[-3:]),
            Limit.MAX_ORDER_AMOUNT: (0, max(self._amount(), self._amount())),
            Limit.MAX_POSITION: (0, self._quantity(), min(5 * self._quantity(), MAX_INT64)),
        }
        instrument = pick(self.instruments) if limit >= Limit.MAX_ORDER_QUANTITY else 0
        records = b""
        for account in self._some(self.accounts, pick((1, 2, 60))):
            setting = (pick((*range(12), 255)), pick(EDGES)) if self._is_odd() else (limit, pick(values[limit]))
            records += limits_batch(account, setting, instrument=instrument)[BATCH_HEADER.size :]
        return self._odd_setting(_settings(records))

    def _odd_setting(self, packed):
        if len(packed) > COMMAND.size and self._is_odd():
            return packed[: -COMMAND.size] + self._odd(COMMAND, packed[-COMMAND.size :], ODD_COMMAND)
        return packed

    def aside(self, _engine, _time):
        """Further batches before the next one, each with its stamp."""
        return ()

    def relisting(self, engine):
        """Batches that cancel the orders of an instrument, and change it, delist it, or list it again."""
        pick, old = self.pick, self.pick(engine.instruments)
        side, number = pick(((0, 0), (1, old.number), (2, old.number), *7 * [(0, old.number)]))
        cancel = COMMAND.pack(CommandType.CANCEL_ALL, side, 0, 0, number, 9, 0, 0, 0, 0, 0)
        tick, lot = (pick((size, size, size // 2 or 1, size * 2, 1, 3)) for size in (old.tick_size, old.lot_size))
        decimals = (pick((old.price_decimals, old.price_decimals, 3)), pick((old.quantity_decimals, 0, 1, 18)))
        actions = pick(((Listing.CHANGE,), (Listing.CHANGE,), (Listing.DELIST, Listing.ADD), (pick(range(4)),)))
        changes = [instrument_batch(old.symbol.encode(), *decimals, tick, lot, action) for action in actions]
        return [self._odd_setting(_settings(cancel)), *changes]


def _settings(records):
    return BATCH_HEADER.pack(VERSION, KIND_RULES, 0, len(records) // COMMAND.size) + records


def random_command(chance):
    """The records of any command, for the instruments 1 and 2."""
    return Market(chance).command()


def random_batch(chance, most=40):
    """A packed batch of up to ``most`` commands, or one of rules or limits, for the instruments 1 and 2."""
    market = Market(chance)
    if chance.random() < 0.1:
        market.use_texts()
    market.most = most
    return market.batch()
