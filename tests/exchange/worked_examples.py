"""Examples in plain text: a book, commands, what is reported, and the book behind them.

Each order has the letter of its account, and a number if it is not the account's first.  Acceptances are not shown.
"""

import re
from collections import Counter
from itertools import groupby
from typing import NamedTuple

from exchange_tools import BUY, SELL, batch, limits_batch, listed, reports, rules_batch, terms

from matchengine.exchange.layout import ANSWER_HEADER, BOOK_UPDATE, COMMAND, REPORT
from matchengine.exchange.types import (
    A_DAY,
    FLOATING,
    AttributeFlag,
    CommandType,
    ExecType,
    Limit,
    OrderFlag,
    OrdType,
    Peg,
    Phase,
    Reason,
    Rule,
    SelfTrade,
    TimeInForce,
    Trail,
)

TIMES = {tif.name.lower().replace("_", " "): tif for tif in TimeInForce}
PHASES = {phase.name.lower().replace("_", " "): phase for phase in Phase}
LIMITS = {limit.name.lower().replace("_", " "): limit for limit in Limit}
RULES = {rule.name.lower().replace("_", " "): rule for rule in Rule}
PREVENTION = {
    "cancel newest": SelfTrade.CANCEL_NEWEST,
    "cancel oldest": SelfTrade.CANCEL_OLDEST,
    "cancel both": SelfTrade.CANCEL_BOTH,
    "decrement": SelfTrade.DECREMENT,
}
NEW = re.compile(r"(\w+) (buys|sells) (for )?(\d+)(?: at (\d+))?(?:, (.*))?$")
CHANGE = re.compile(r"(\w+) changes to (\d+)(?: at (\d+))?(?:, (.*))?$")
MOVE = re.compile(r"(\w+) moves to (\d+)(?:, (.*))?$")
MOVE_STOP = re.compile(r"(\w+) moves its stop to (\d+)$")
REDUCE = re.compile(r"(\w+) reduces by (\d+)$")
CANCEL = re.compile(r"(\w+) cancels(?: (all|all bids|all asks))?$")
CANCEL_LATER = re.compile(r"(\w+) cancels all in (\d+) minutes$")
PARTNER = re.compile(r"or (\w+)$")
CLOCK = re.compile(r"(?:at|until) (\d\d):(\d\d)$")
BEGIN = re.compile(rf"({'|'.join(PHASES)}) begins$")
LIMIT = re.compile(r"account (\w) ([a-z ]+) (\d+)$")
RULE = re.compile(r"rule ([a-z ]+) (?:(\d\d):(\d\d)|(\d+)( minutes)?)$")
STEP = re.compile(r"steps of (\d+) from (\d+)$")
PEG = re.compile(r"pegged to the (primary|market|midpoint)(?: ([+-]\d+))?$")
TRAIL = re.compile(r"trailing (\d+)( percent)?$")
AMOUNT = re.compile(r"(stop|showing|at least|active from) (\d+)$")


class Example(NamedTuple):
    """Lines of (kind, text); kinds are book, command and reports.  ``source`` is empty for an example of our own."""

    title: str
    lines: list[tuple[str, str]]
    source: str


def examples(page: str) -> list[Example]:
    """Those of a page: blocks of code whose first line is a title and whose other lines begin with their kind."""
    found = []
    for block in re.findall(r"^```\w*\n(.*?)^```", page, re.DOTALL | re.MULTILINE):
        for part in block.strip("\n").split("\n\n"):
            title, *lines = part.splitlines()
            if lines and all(re.match(r"  (book|command|reports|source)\b", line) for line in lines):
                told = [(line.split()[0], line[10:].strip()) for line in lines]
                source = told.pop()[1] if told[-1][0] == "source" else ""
                found.append(Example(title, told, source))
    return found


def number_of(name: str) -> tuple[int, int]:
    """(account, cl_ord_id) of an order's name."""
    return ord(name[0]), int(name[1:] or 1)


def name_of(account: int, cl_ord_id: int) -> str:
    return chr(account) + (str(cl_ord_id) if cl_ord_id > 1 else "")


class Market:
    """One instrument of an engine, in the words of the examples."""

    def __init__(self, engine):
        self.engine = listed(engine)
        self.time = 0

    def play(self, example: Example) -> list[tuple[str, str]]:
        """The example's lines with what really happens."""
        played, told = [], []
        for place, (kind, text) in enumerate(example.lines):
            if kind == "book" and not place:
                self._fill(text)
                played.append((kind, self.book()))
            elif kind == "command":
                told = self.execute(text)
                played.append((kind, text))
            else:
                played.append((kind, self.book() if kind == "book" else "; ".join(told) or "none"))
        return played

    def _fill(self, text: str) -> None:
        if text == "empty":
            return
        *sides, phase = text.split(" | ")
        if phase in PHASES:
            self.execute(f"{phase} begins")
        else:
            sides.append(phase)
        for side in sides:
            way, _, levels = side.partition(" ")
            for level in levels.split("; "):
                price, _, orders = level.partition(": ")
                for order in orders.split(", "):
                    name, quantity = order.split()
                    self.execute(f"{name} {'buys' if way == 'bids' else 'sells'} {quantity} at {price}")

    # --- commands --------------------------------------------------------------------------

    def execute(self, text: str) -> list[str]:
        if found := CLOCK.match(text):
            # A clock that goes back shows the next day.
            self.time = _time(found) + self.time // A_DAY * A_DAY
            self.time += A_DAY * (self.time < self.engine.time)
            packed = batch()
        elif found := BEGIN.match(text):
            packed = rules_batch((Rule.PHASE, PHASES[found[1]]))
        elif found := STEP.match(text):
            packed = rules_batch((Rule.PRICE_STEP, int(found[1]), int(found[2])))
        elif found := LIMIT.match(text):
            limit = LIMITS[found[2]]
            instrument = int(limit >= Limit.MAX_ORDER_QUANTITY)
            packed = limits_batch(ord(found[1]), (limit, int(found[3])), instrument=instrument)
        elif found := RULE.match(text):
            value = int(found[4] or 0) * (A_DAY // 1440 if found[5] else 1) or _clock(found[2], found[3])
            packed = rules_batch((RULES[found[1]], value))
        else:
            packed = batch(self._record(text))
        answer = reports(self.engine.execute(packed, self.time))
        notices = b"".join(self.engine.take_notices())[ANSWER_HEADER.size :]
        told = [REPORT.unpack_from(notices, at) for at in range(0, len(notices), REPORT.size)]
        return list(_words([*told, *answer]))

    def _record(self, text: str) -> bytes:
        if found := NEW.match(text):
            return self._new(*found.groups())
        if found := CHANGE.match(text):
            name, quantity, price, options = found.groups()
            flags = OrderFlag.KEEP_PRICE * (price is None) | _flags(options)
            return self._amend(CommandType.REPLACE, name, price, quantity, flags)
        if found := MOVE.match(text):
            name, price, options = found.groups()
            return self._amend(CommandType.REPLACE, name, price, 0, OrderFlag.KEEP_QUANTITY | _flags(options))
        if found := MOVE_STOP.match(text):
            kept = OrderFlag.KEEP_PRICE | OrderFlag.KEEP_QUANTITY
            return terms(stop=int(found[2])) + self._amend(CommandType.REPLACE, found[1], 0, 0, kept)
        if found := REDUCE.match(text):
            return self._amend(CommandType.REDUCE, found[1], 0, found[2])
        if found := CANCEL_LATER.match(text):
            later = terms(end=int(found[2]) * A_DAY // 1440)
            return later + COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, ord(found[1]), *(5 * (0,)))
        name, all_of = CANCEL.match(text).groups()
        if all_of:
            side = {"all": 0, "all bids": BUY, "all asks": SELL}[all_of]
            return COMMAND.pack(CommandType.CANCEL_ALL, side, 0, 0, 0, ord(name), *(5 * (0,)))
        return self._amend(CommandType.CANCEL, name, 0, 0)

    def _amend(self, kind, name, price, quantity, flags=0):
        account, cl_ord_id = number_of(name)
        return COMMAND.pack(kind, 0, 0, flags, 0, account, 0, 0, cl_ord_id, int(price or 0), int(quantity or 0))

    def _new(self, name, way, by_amount, quantity, price, options):
        account, cl_ord_id = number_of(name)
        words = options.split(", ") if options else []
        numbers = {found[1]: int(found[2]) for word in words if (found := AMOUNT.match(word))}
        end = next((_time(found) for word in words if (found := CLOCK.match(word))), 0)
        trail, follows = next((found for word in words if (found := TRAIL.match(word))), None), Trail.PRICE
        is_after_loss = bool(trail) and "stop" in numbers
        if is_after_loss:
            numbers["active from"] = numbers["stop"]
        if trail:
            follows = Trail.PERCENT if trail[2] else Trail.TICKS
            numbers["stop"] = int(trail[1]) * (100 if trail[2] else 1)
        peg = next((found for word in words if (found := PEG.match(word))), None)
        kind = OrdType.LIMIT if price or peg else OrdType.MARKET
        if "stop" in numbers:
            kind = OrdType.STOP_LIMIT if price else OrdType.STOP
        tif = TimeInForce.GTD if end else next((TIMES[word] for word in words if word in TIMES), TimeInForce.GTC)
        given = {
            "stop": numbers.get("stop", 0),
            "display": numbers.get("showing", 0),
            "least": numbers.get("at least") or numbers.get("active from", 0),
            "end": end,
            "partner": next((number_of(found[1])[1] for word in words if (found := PARTNER.match(word))), 0),
            "trail": follows,
            "peg": Peg[peg[1].upper()] + FLOATING * ("floating" in words) if peg else 0,
            "offset": int(peg[2] or 0) if peg else 0,
            "flags": AttributeFlag.TAKE_PROFIT * ("take profit" in words)
            | AttributeFlag.ACTIVATION * ("active from" in numbers)
            | AttributeFlag.AFTER_LOSS * is_after_loss
            | AttributeFlag.BY_AMOUNT * bool(by_amount),
        }
        before = terms(**given) if any(given.values()) else b""
        side = BUY if way == "buys" else SELL
        how, flags = kind | tif << 4, _flags(options)
        return before + COMMAND.pack(
            CommandType.NEW, side, how, flags, 1, account, 0, cl_ord_id, 0, int(price or 0), int(quantity)
        )

    # --- what happened ---------------------------------------------------------------------

    def book(self) -> str:
        """Every order that stands in the book with what it shows, in the order in which they trade."""
        sides = []
        for way, number in (("bids", 1), ("asks", 2)):
            orders = [order for order in self._orders() if order[0] == number]
            levels = (
                f"{price}: {', '.join(f'{name} {shown}' for _, _, name, shown in level)}"
                for price, level in groupby(orders, key=lambda order: order[1])
            )
            if orders:
                sides.append(f"{way} {'; '.join(levels)}")
        phase = Phase(self.engine.rule(1, Rule.PHASE))
        if phase != Phase.CONTINUOUS:
            sides.append(phase.name.lower().replace("_", " "))
        return " | ".join(sides) or "empty"

    def _orders(self):
        """(side, price, name, shown quantity)"""
        queues = b"".join(self.engine.queue(1, BUY) + self.engine.queue(1, SELL))
        for _, side, _, _, order_id, price, shown, _ in BOOK_UPDATE.iter_unpack(queues):
            order = self.engine.order_by_id(order_id)
            yield side, price, name_of(order.account, order.cl_ord_id), shown


def _time(clock: re.Match[str]) -> int:
    return _clock(clock[1], clock[2])


def _clock(hours: str, minutes: str) -> int:
    return (int(hours) * 60 + int(minutes)) * A_DAY // 1440


def _flags(options: str | None) -> int:
    words = (options or "").split(", ")
    trade = next((PREVENTION[word] for word in words if word in PREVENTION), 0)
    return OrderFlag.POST_ONLY * ("post only" in words) | trade * OrderFlag.SELF_TRADE


def _words(told):
    """Reports in the words of the examples; the two of a trade are one, unless only one is told."""
    sides = Counter(report[10] for report in told)
    taker = None
    for report in told:
        exec_type, _, _, reason, _, _, account, _, cl_ord_id, orig, trade_id, _, last_px, last_qty, leaves, cum = report
        name, why = name_of(account, cl_ord_id or orig), f", {Reason(reason).name}" if reason else ""
        if exec_type == ExecType.TRADE:
            if sides[trade_id] == 1:
                yield f"{name} {last_qty} at {last_px}"
            elif taker is None:
                taker = name
            else:
                yield f"{taker} {last_qty} at {last_px} with {name}"
                taker = None
        elif exec_type == ExecType.ALL_CANCELED:
            yield f"{cum} canceled"
        elif exec_type in (ExecType.REPLACED, ExecType.RESTATED):
            yield f"{name} {ExecType(exec_type).name.lower()}, {leaves} left{why}"
        elif exec_type != ExecType.NEW:
            yield f"{name} {ExecType(exec_type).name.lower().replace('_', ' ')}{why}"
