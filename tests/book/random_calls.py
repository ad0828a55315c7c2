"""Random calls of an order book, with arguments of every type and with mistakes, and all that a caller sees of them."""

import copy
import decimal
import pickle
import random
from datetime import UTC, datetime
from decimal import Decimal
from fractions import Fraction
from functools import partial

import msgspec
import numpy as np

from matchengine import BUY, DAY, FOK, IOC, SELL, OrderBook
from matchengine.book import Order


class Whole(int):
    def __index__(self):
        return 3


class Real(float):
    def __str__(self):
        return "7"


class Text(str):
    __slots__ = ()


class Exact(Decimal):
    pass


#: Each is a tick, a lot, and about how many ticks and lots an order has.
SCALES = [
    ("0.01", 1, 10_000, 1),
    ("0.25", "0.001", 400, 1_000),
    ("0.50", "100", 20, 1),
    (5, "1.0", 20, 1),
    ("1e-8", "1e-8", 6 * 10**12, 10**8),
    ("1e-18", 1, 2**53, 2**40),
    ("0.3", "7e-18", 2**63 - 5, 1),
    (1, 1, 20, 2**59),
]
CONTEXTS = [
    decimal.Context(),
    decimal.Context(prec=2, rounding=decimal.ROUND_UP, capitals=0, traps=[]),
    decimal.Context(prec=1, Emax=1, Emin=-1, clamp=1, traps=[*decimal.DefaultContext.traps]),
]
ODD = [
    *(None, True, False, np.True_, (), [1], b"1", 1j, Fraction(1, 3)),
    *(np.array(1), np.array([1, 2]), np.timedelta64(1, "s")),
    *(0, -1, 3, 255, 256, 257, 2**31, 2**32 - 1, 2**32, 2**32 + 1, 2**63 - 1, 2**63, 2**64 + 1, -(2**63), 10**400),
    *(0.0, -0.0, 1.0, -1.0, 0.004, 100.005, 5e-324, 2.0**53, 2.0**63, 1e308, float("nan"), float("inf")),
    *(np.float32("nan"), np.float16(1), np.longdouble(1), np.int8(-1), np.uint64(2**64 - 1), np.str_("")),
    *(
        "",
        ".",
        " ",
        "-1",
        "0",
        "007",
        "1..0",
        "1,5",
        "1e",
        "nan",
        "1e999999999",
        "1\0",
        "\ud800",
        "\N{SUPERSCRIPT TWO}",
    ),
    *("9" * 19, "9" * 20, "9" * 21, "1." + "0" * 70, "x" * 37, "a b", "\N{LATIN SMALL LETTER E WITH ACUTE}", "1%"),
    *map(Decimal, ("NaN", "sNaN", "-Infinity", "-0", "0E+3", "1E+30", "1E-30", "1")),
    *(Whole(1), Real(1), Text("1"), Text("buy"), Exact(1), BUY, IOC),
]
_WHOLE_TYPES = [*[int] * 6, np.int64, np.uint64, Whole]
_ARABIC_DIGITS = {ord("0") + digit: ord("\N{ARABIC-INDIC DIGIT ZERO}") + digit for digit in range(10)}
#: Each takes the digits of a number.
_SPELLINGS = [
    *[float, str, Decimal] * 4,
    *(np.float64, np.float32, np.longdouble, np.str_, Text, Exact, Real, Fraction),
    "+{}".format,
    " {}\n".format,
    "00{}".format,
    "{}e0".format,
    lambda digits: digits + ("000" if "." in digits else "."),
    lambda digits: digits.lstrip("0"),
    lambda digits: digits.translate(_ARABIC_DIGITS),
    lambda digits: Decimal(digits).normalize(),
    lambda digits: float(digits) * (1 + 1e-15),
    lambda digits: float(digits) * (1 + 1e-10),
    *[lambda digits: digits if digits.partition(".")[2].strip("0") else int(Decimal(digits))] * 6,
]
_PROPERTIES = ("best_bid", "best_ask", "spread", "midpoint", "last_price", "tick", "lot", "time", "phase")


class Caller:
    """Makes the same calls for the same seed, as long as the book gives the same results."""

    def __init__(self, seed, scale, **options):
        tick, lot, self.middle, self.size = scale
        self.chance = random.Random(seed)
        self.tick = Decimal(tick)
        self.lot = Decimal(lot)
        self.book = OrderBook(tick, lot, **options)
        other = OrderBook(tick, lot)
        self.orders = [other.limit(side, self.lot, self.tick * side, account=side) for side in (BUY, SELL)]

    def outcomes(self, count):
        """Yield each call as a text, with its result or its error."""
        for _ in range(count):
            name, positional, keywords = self.spoiled(*self.next_call())
            with decimal.localcontext(self.chance.choice(CONTEXTS)):
                try:
                    result = self.call(name, positional, keywords)
                except (TypeError, ValueError, ArithmeticError, RuntimeError) as error:
                    result = error
            if isinstance(result, Order) and result.order_id:
                self.orders.append(result)
            yield ascii((name, positional, keywords)), seen(result)
        yield "the last pickle", seen(self.call("pickle", [], {}))

    def call(self, name, positional, keywords):
        if name in _PROPERTIES:
            return getattr(self.book, name)
        if name == "pickle":
            # The bytes also tell which equal Decimals of untaken reports are one object, which no caller relies on.
            state = self.book.__getstate__()
            self.book = pickle.loads(pickle.dumps(self.book))
            return state
        if name in ("copy", "deepcopy"):
            original = self.book
            self.book = original.copy(*positional, **keywords) if name == "copy" else copy.deepcopy(original)
            original.cancel_all(account=0)  # the copy must not notice
            return self.book
        return getattr(self.book, name)(*positional, **keywords)

    def spoiled(self, name, positional, keywords):
        """One call in four gets a mistake, and some get several."""
        chance = self.chance
        while chance.random() < 0.25:
            mistake = chance.random()
            odd = chance.choice(ODD)
            if mistake < 0.03:
                keywords[chance.choice(["prize", "side", "order", "order_id", Text("post_only")])] = odd
            elif mistake < 0.06 and keywords:
                del keywords[chance.choice([*keywords])]
            elif mistake < 0.09:
                positional = chance.choice([positional[:-1], [*positional, odd]])
            elif mistake < 0.5 and positional:
                positional[chance.randrange(len(positional))] = odd
            elif keywords:
                keywords[chance.choice([*keywords])] = odd
        return name, positional, keywords

    def next_call(self):
        weights = {self.limit: 40, self.market: 6, self.amendment: 25, self.query: 20, self.change: 6, self.replay: 1}
        (kind,) = self.chance.choices([*weights], [*weights.values()])
        return kind()

    # --- calls -------------------------------------------------------------------------------

    def limit(self):
        if self.chance.random() < 0.1:
            return "limit", [], {"side": self.side(), "quantity": self.quantity(), "price": self.price()}
        terms = self.terms()
        has_price = self.chance.random() < (0.5 if "peg" in terms else 0.99)
        return "limit", [self.side(), self.quantity(), self.price() if has_price else None], terms

    def market(self):
        if self.chance.random() < 0.1:
            return "market", [self.side()], {"amount": self.number(self.tick * self.lot, self.middle * self.size * 3)}
        return "market", [self.side(), self.quantity()], self.terms()

    def amendment(self):
        positional, keywords = self.target()
        name = self.chance.choice(["cancel", "reduce", "replace", "replace"])
        if name == "reduce":
            keywords["quantity"] = self.quantity()
        if name == "replace":
            keywords |= self.some(0.5, quantity=self.quantity, price=self.price)
            keywords |= self.some(0.2, quantity_is_leaves=self.flag, lose_place=self.flag, new_cl_ord_id=self.name)
            keywords |= self.some(0.1, post_only=self.flag, self_trade=self.self_trade, stop_price=self.price)
        return name, positional, keywords

    def query(self):
        levels = self.whole(self.chance.randint(1, 5))
        return self.chance.choice(
            [
                *((name, [], {}) for name in (*_PROPERTIES, "depth", "uncrossing", "take_reports")),
                *((name, [], {}) for name in ("__len__", "__repr__")),
                ("depth", [levels], {}),
                ("depth", [], {"levels": levels}),
                ("depth_arrays", [levels], {}),
                ("order", *self.target()),
                ("ahead", *self.target()),
                ("orders_at", [self.side(), self.price()], {}),
                ("open_orders", [], {"account": self.account()}),
            ]
        )

    def change(self):
        phase = self.chance.choice([*["continuous"] * 4, "opening-auction", "halted"])
        return self.chance.choice(
            [
                *[("advance_to", [self.later()], {})] * 3,
                *[("set_rules", [], {"phase": phase} | self.some(0.2, pro_rata=self.flag))] * 2,
                ("cancel_all", [], {"account": self.account()} | self.some(0.7, side=self.side)),
                ("copy", [], self.some(0.2, reports=self.flag)),
                (self.chance.choice(["pickle", "deepcopy"]), [], {}),
            ]
        )

    def replay(self):
        def column(cell):
            return [cell() for _ in range(4)]

        action = partial(self.chance.choice, ["limit", "limit", "market", "cancel", "reduce", "replace"])
        keywords = {"action": column(action), "cl_ord_id": column(partial(self.chance.randint, 1, 40))}
        keywords |= self.some(0.5, levels=lambda: 2, time=self.later, account=self.account)
        return "replay", [column(self.side), column(self.quantity), column(self.price)], keywords

    # --- arguments ---------------------------------------------------------------------------

    def some(self, share, **makers):
        return {name: make() for name, make in makers.items() if self.chance.random() < share}

    def terms(self):
        terms = self.some(0.5, account=self.account, cl_ord_id=self.name)
        terms |= self.some(0.1, time_in_force=self.time_in_force, expire_time=self.expire_time)
        terms |= self.some(0.1, post_only=self.flag, self_trade=self.self_trade, stop_price=self.price)
        terms |= self.some(0.03, display_quantity=self.quantity, min_quantity=self.quantity, partner=self.order)
        terms |= self.some(0.05, trail=self.trail)
        terms |= self.some(0.2 if terms.keys() & {"trail", "stop_price"} else 0.01, take_profit=self.flag)
        terms |= self.some(0.3 if "trail" in terms else 0.01, activation_price=self.price, stop_price=self.price)
        terms |= self.some(0.01, partner=self.name, amount=self.price, floating=self.flag)
        if self.chance.random() < 0.04:
            terms |= {"peg": self.chance.choice(["primary", "market", "midpoint"]), "floating": self.flag()}
            terms |= self.some(0.5, peg_offset=lambda: self.number(self.tick, self.chance.randint(-2, 2)))
        return terms

    def trail(self):
        return self.chance.choice([self.number(self.tick, 2), "1.5%", "0%", np.str_("2%"), Text("3%")])

    def target(self):
        order = self.order()
        return self.chance.choice(
            [
                ([order], {}),
                ([], {"order": order}),
                ([], {"order_id": self.whole(order.order_id)}),
                ([], {"cl_ord_id": order.cl_ord_id or self.name(), "account": self.whole(order.account)}),
                ([], {"cl_ord_id": self.name()}),
            ]
        )

    def order(self):
        """Mostly a recent one.  The first two are of another book."""
        chance = self.chance
        order = chance.choice(self.orders[:2] if chance.random() < 0.05 else self.orders[-6:])
        if chance.random() < 0.05:
            return msgspec.structs.replace(order, **chance.choice([{"side": 1}, {"side": None}, {"account": 1}]))
        return order

    def number(self, step, count):
        with decimal.localcontext(prec=100):
            return self.chance.choice(_SPELLINGS)(f"{step * count:f}")

    def price(self):
        return self.number(self.tick, self.middle + self.chance.randint(-5, 5))

    def quantity(self):
        return self.number(self.lot, self.size * self.chance.randint(1, 9))

    def whole(self, number):
        return self.chance.choice(_WHOLE_TYPES)(number)

    def side(self):
        return self.chance.choice([BUY, SELL, 1, 2, "buy", "sell", "BUY", np.int8(2), np.str_("buy"), Text("Sell")])

    def account(self):
        return self.whole(self.chance.choice([0, 0, 1, 2, 2**32 - 1]))

    def name(self):
        number = self.chance.randint(1, 40)
        return self.chance.choice([self.whole(number), str(number), f"id{number}", np.str_(f"n{number}"), Text("t")])

    def flag(self):
        return self.chance.choice([True, True, False, False, None, 1, np.False_])

    def self_trade(self):
        return self.chance.choice([None, 0, 1, np.int64(2), "cancel-oldest", "CANCEL_BOTH", "decrement"])

    def time_in_force(self):
        return self.chance.choice([None, IOC, FOK, DAY, "gtc", "gtd", "ioc", "IOC", "day", "at_the_close", np.int8(3)])

    def later(self):
        time = min(self.book.time + self.chance.randint(0, 5), 2**63 - 1)
        return self.chance.choice([*[self.whole(time)] * 4, float(time), np.timedelta64(time, "ns")])

    def expire_time(self):
        return self.chance.choice([self.later(), self.later(), None, datetime(2030, 1, 1, tzinfo=UTC)])


def seen(result):
    """A result as plain data, with all types, and with what equality ignores, such as the zeros of a Decimal."""
    kind = type(result).__name__
    if isinstance(result, msgspec.Struct):
        fields = msgspec.structs.asdict(result)
        return kind, repr(result), seen(fields)
    if isinstance(result, dict):
        return kind, [(key, seen(value)) for key, value in result.items()]
    if isinstance(result, (tuple, list)):
        return kind, [*map(seen, result)]
    if isinstance(result, np.ndarray):
        return str(result.dtype), result.shape, repr(result.tolist())
    return kind, repr(result)
