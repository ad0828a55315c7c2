"""What the operator of the exchange does: instruments that come, change and go, their rules, and grants of accounts.

Rules of this file. No two batches are equal.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from matchengine.exchange.codec import CommandRecord, Definition, pack_batch, pack_definition
from matchengine.exchange.grants import pack_grants
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.types import A_DAY, CommandType, Limit, Listing, Phase, Rule
from matchengine.testing.simulator.chance import Chance

SYMBOLS: Final = (b"ACME", b"WIDGET")
#: On the second one's coarse ticks, trades alone move the mark far enough to liquidate.
CONTRACTS: Final = (Definition(b"ACME-PERP", 2, 0, 1, 1), Definition(b"WIDGET-PERP", 2, 1, 5, 7))
#: Orders have about this price, which is 1,000 ticks at first.
_PRICE: Final = 10
#: The client who is also the operator.
OPERATOR: Final = 1
#: The accounts of all clients.
ACCOUNTS: Final = (1, 4)
#: The insurance fund, for which no client trades.
FUND: Final = 6
TRADERS: Final = ("alice", "bob")

_SECOND_NS: Final = 1_000_000_000
#: In this many batches the operator halts an instrument, changes it or lists it anew, and lets trade go on.
_ROUND: Final = 12
#: One round in this many delists an instrument.
_DELISTINGS: Final = 3
#: With these rules an instrument trades, and its positions are booked.
_TRADING: Final = ((Rule.POSITIONS, 1), (Rule.PHASE, Phase.CONTINUOUS))
#: Sizes of ticks and lots, in units of 0.001 and 0.1.
_TICKS: Final = (5, 10, 10, 20)
_LOTS: Final = (5, 10, 10, 20)
#: The same sizes with other numbers of decimals make definitions differ.
_PRICE_DECIMALS: Final = range(3, 19)
_LOT_DECIMALS: Final = range(1, 19)
#: Later rounds would repeat a definition.
_LAST_ROUND: Final = len(_PRICE_DECIMALS) * len(_LOT_DECIMALS) // 2 - 1

#: The day closes and opens again within two seconds, because a run is short.
_CLOSING_NS: Final = A_DAY - 2 * _SECOND_NS
_NIGHT: Final = (
    (Rule.CLOSED_AT, A_DAY - 3 * _SECOND_NS // 2),
    (Rule.PRE_OPEN_AT, A_DAY - _SECOND_NS),
    (Rule.OPENING_AUCTION_AT, A_DAY - _SECOND_NS // 2),
    (Rule.CONTINUOUS_AT, A_DAY),
)
#: What is set together with a rule and its value.  Drawn one by one, the times would hardly ever make a whole schedule.
_TOGETHER: Final[dict[tuple[Rule, int], Sequence[tuple[Rule, int]]]] = {
    (Rule.CLOSING_AUCTION_AT, _CLOSING_NS): _NIGHT,
    (Rule.TAKER_FEE, 100): ((Rule.MAKER_FEE, 40),),
}
#: Rules with their values: most of them let trade go on, and phases also change by the clock.
_RULES: Final = (
    (Rule.MAX_QUANTITY, (0, 16)),
    (Rule.MIN_AMOUNT, (0, 2000)),
    (Rule.COLLAR, (0, 1)),
    (Rule.BAND, (0, 2)),
    (Rule.CANCEL_BEYOND_BAND, (0, 1)),
    (Rule.AUCTION_TIME, (_SECOND_NS // 2,)),
    (Rule.CONTINUOUS_AT, (A_DAY,)),
    (Rule.CLOSING_AUCTION_AT, (0, _CLOSING_NS)),
    (Rule.POSITIONS, (1,)),
    (Rule.TAKER_FEE, (100,)),
    (Rule.PRO_RATA, (0, 1)),
    (Rule.REPRICE_POST_ONLY, (0, 1)),
    (Rule.REFRESH_SEED, (0, 7)),
    (Rule.PRICE_STEP, (0, 0, 2)),
    (Rule.TOP_ORDER, (0, 1)),
    (Rule.ANONYMOUS, (0, 1)),
)
#: Limits of accounts with their values; only the last two are for one instrument.
_LIMITS: Final = (
    (Limit.BLOCKED, (0, 0, 1)),
    (Limit.GROUP, (0, 7)),
    (Limit.MAX_ORDERS, (0, 20)),
    (Limit.MAX_RATE, (0, 50)),
    (Limit.MAX_ORDER_QUANTITY, (0, 12)),
    (Limit.MAX_POSITION, (0, 40)),
)


class TradedInstrument(NamedTuple):
    """An instrument as clients know it; ``price`` is about that of all orders, in ticks.

    A contract names the accounts that are in hedge mode.
    """

    number: int
    price: int
    has_assets: bool = False
    is_contract: bool = False
    hedged_accounts: Sequence[int] = ()


def price_in_ticks(price_decimals: int, tick_size: int) -> int:
    """The usual price in an instrument with these steps."""
    return int(_PRICE * 10**price_decimals // tick_size)


def is_administrator(client: int) -> bool:
    """Whether a client has an administrator's certificate, unless it chooses another, and reads for traders."""
    return client % 2 == 1


def trader_of(client: int) -> str:
    """To which trader any other client belongs."""
    return TRADERS[client // 2 % len(TRADERS)]


def operation(
    chance: Chance, number: int, instruments: Sequence[TradedInstrument], waiting: Sequence[str]
) -> bytes | None:
    """The batch with this number, from 1, of the operator; None if it is one with orders.

    ``instruments`` are those of :data:`SYMBOLS`, and ``waiting`` the traders who lack some account, as far as it knows.
    """
    if number <= len(SYMBOLS):
        return _definition(SYMBOLS[number - 1], Listing.ADD, (2, 1), (0, 1))
    if waiting:
        return _grant(waiting[0], number)
    batch = _relisting(chance, number, instruments)
    if batch is None and chance.happens(0.05):
        return _revocation(chance, number)
    return _rules(chance, number, instruments) if batch is None and chance.happens(0.2) else batch


def _relisting(chance: Chance, number: int, instruments: Sequence[TradedInstrument]) -> bytes | None:
    """The next step of what changes an instrument, or delists it and lists it again; None between two of them."""
    turn, step = divmod(number, _ROUND)
    if turn > _LAST_ROUND:
        return None
    place = turn % len(SYMBOLS)
    symbol, instrument = SYMBOLS[place], instruments[place].number
    is_delisting = turn % _DELISTINGS == _DELISTINGS - 1
    if step == 4:
        return halt(instrument, number)
    if step == 5:
        return _definition(symbol, Listing.DELIST if is_delisting else Listing.CHANGE, *_sizes(chance, 2 * turn))
    # It is also listed again if an earlier attempt was lost.
    if step == 7 or (step == 6 and is_delisting):
        return _definition(symbol, Listing.ADD, *_sizes(chance, 2 * turn + step % 2))
    if step == 6:
        # It has the next number if it was changed, and the old one if not.
        places = instrument, max(each.number for each in instruments) + 1
        return _packed(*(_setting(rule, value, place, number) for place in places for rule, value in _TRADING))
    return None


def _sizes(chance: Chance, number: int) -> tuple[tuple[int, int], tuple[int, int]]:
    """A tick and a lot, each with its decimals and its size, written differently for each number."""
    price_decimals = _PRICE_DECIMALS[number % len(_PRICE_DECIMALS)]
    lot_decimals = _LOT_DECIMALS[number // len(_PRICE_DECIMALS)]
    return (
        (price_decimals, chance.choice(_TICKS) * 10 ** (price_decimals - 3)),
        (lot_decimals, chance.choice(_LOTS) * 10 ** (lot_decimals - 1)),
    )


def _definition(symbol: bytes, action: Listing, tick: tuple[int, int], lot: tuple[int, int]) -> bytes:
    """What is done with an instrument; ``tick`` and ``lot`` are as those of :func:`_sizes`."""
    return pack_definition(Definition(symbol, tick[0], lot[0], tick[1], lot[1], action))


def _grant(trader: str, number: int) -> bytes:
    """All accounts, and one that no client has, which makes equal grants differ."""
    return pack_grants(trader, (ACCOUNTS, (100 * number, 100 * number)), is_grant=True)


def _revocation(chance: Chance, number: int) -> bytes:
    first = chance.randrange(ACCOUNTS[0], ACCOUNTS[1] + 1)
    ranges = (first, chance.randrange(first, ACCOUNTS[1] + 1)), (100 * number, 100 * number)
    return pack_grants(chance.choice(TRADERS), ranges, is_grant=False)


def _rules(chance: Chance, number: int, instruments: Sequence[TradedInstrument]) -> bytes:
    """A phase, mostly that in which orders trade, and other rules or a limit of an account."""
    phase = Phase.CONTINUOUS if chance.happens(0.6) else chance.choice(tuple(Phase))
    traded = chance.choice(instruments)
    instrument = traded.number
    price = traded.price
    if chance.happens(0.6):
        rule, values = chance.choice((*_RULES, (Rule.LOW_PRICE, (0, price - 4))))
        drawn = rule, chance.choice(values)
        settings = (drawn, *_TOGETHER.get(drawn, ()), *_by_price(*drawn, price))
        others = [_setting(*each, instrument, number) for each in settings]
    else:
        limit, values = chance.choice(_LIMITS)
        is_wide = limit < Limit.MAX_ORDER_QUANTITY
        account = chance.randrange(ACCOUNTS[0], ACCOUNTS[1] + 1)
        place = 0 if is_wide else instrument
        value = chance.choice(values)
        limits = [(limit, value)]
        if limit == Limit.MAX_ORDER_QUANTITY:
            limits.append((Limit.MAX_ORDER_AMOUNT, _notional(value, price)))
        others = [_limit(*each, place, account, number) for each in limits]
    return _packed(*others, _setting(Rule.PHASE, phase, instrument, number))


def _by_price(rule: Rule, value: int, price: int) -> Sequence[tuple[Rule, int]]:
    """What is set together with a rule and its value, and depends on the usual price of the instrument."""
    if rule == Rule.BAND:
        return (Rule.STATIC_BAND, 3 * value // 2), (Rule.REFERENCE_PRICE, price if value else 0)
    return ((Rule.MAX_AMOUNT, _notional(value, price)),) if rule == Rule.MAX_QUANTITY else ()


def _notional(max_quantity: int, price: int) -> int:
    """A largest notional that orders of nearly the largest quantity keep only at the lower prices."""
    return max(max_quantity - 2, 0) * price


def halt(instrument: int, number: int) -> bytes:
    """The batch that halts an instrument and cancels its orders; ``number`` makes it differ from others."""
    cancel = CommandRecord(CommandType.CANCEL_ALL, instrument=instrument).pack()
    return _packed(_setting(Rule.PHASE, Phase.HALTED, instrument, number), cancel)


def set_rules(rules: Sequence[tuple[Rule, int]], instrument: int, number: int) -> bytes:
    """The batch that gives rules these values; ``number`` as above."""
    return _packed(*(_setting(*each, instrument, number) for each in rules))


def _limit(limit: Limit, value: int, instrument: int, account: int, number: int) -> bytes:
    return CommandRecord(
        CommandType.SET_LIMIT, limit, instrument=instrument, account=account, cl_ord_id=number, price=value
    ).pack()


def _setting(rule: Rule, value: int, instrument: int, number: int) -> bytes:
    return CommandRecord(CommandType.SET_RULE, rule, instrument=instrument, cl_ord_id=number, price=value).pack()


def _packed(*records: bytes) -> bytes:
    return pack_batch(b"".join(records), KIND_RULES)
