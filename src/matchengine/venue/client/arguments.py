"""Arguments of the exchange's clients: terms of orders, rules of instruments, limits of accounts, ids and times."""

import operator
import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from numbers import Integral
from typing import Any, Final, Literal, Required, TypedDict, cast, get_type_hints

from matchengine.exchange.bounds import CLOSING_YEARS, RULES
from matchengine.exchange.decimals import MAX_TEXT
from matchengine.exchange.grants import account_range
from matchengine.exchange.types import Rule
from matchengine.util.times import EPOCH, from_ns
from matchengine.v1 import exchange_pb2 as pb

#: A price, a quantity or an amount, such as "99.95".  An int counts whole units, and never ticks or lots.
DecimalValue = str | Decimal | int
#: A time with a time zone, or nanoseconds since the epoch.
type Time = datetime | int
#: A length of time, nanoseconds, or a number with s, m, h, d or w, such as "5m".
type Duration = timedelta | int | str
PhaseName = Literal[
    "continuous", "pre-open", "opening-auction", "closing-auction", "closed", "halted", "volatility-auction"
]

#: The rules that people write as whole numbers, with the lowest and the highest; ``auction_time`` is in seconds there.
RULE_RANGES: Final = {
    "auction_time": (0, 86_400),
    "maker_fee": (-RULES[Rule.MAKER_FEE].highest, RULES[Rule.MAKER_FEE].highest),
    **{rule.name.lower(): (0, RULES[rule].highest) for rule in (Rule.TAKER_FEE, Rule.PRICE_DIGITS, Rule.REFRESH_SEED)},
}
#: The rules that are a time of day.
DAILY_TIMES: Final = ("continuous_at", "pre_open_at", "opening_auction_at", "closing_auction_at", "closed_at")
#: The arguments of ``set_assets``.
ASSET_OPTIONS: Final = ("base", "quote", "fee_mode", "max_fee", "fee_account")

#: The maximum number of accounts in a ranking, which needs one read for each of them.
_MAX_RANKED: Final = 1000
_DURATION: Final = re.compile(r"([0-9]{1,9})([smhdw])")
_UNITS_S: Final = {"s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}


class OrderTerms(TypedDict, total=False):
    """The attributes of an order other than price and quantity, as in ``NewOrder`` of the protocol."""

    #: The order waits until a trade has reached this price.
    stop_price: DecimalValue
    #: A stop price that follows the last trade at a distance: "0.25" or "1.5%".
    trail: DecimalValue
    #: The price that the order is pegged to; ``price`` is then its limit, or "" for none.
    peg: pb.Peg
    #: An offset that is added to the pegged price, such as "-0.05".
    peg_offset: DecimalValue
    #: Whether the pegged order is repriced as the book changes.
    floating: bool
    #: The quantity that an iceberg shows at a time.
    display_quantity: DecimalValue
    #: Cancel the order unless this quantity trades at once.
    min_quantity: DecimalValue
    #: When the order ends, in nanoseconds since the epoch; its time in force is GTD then, and no other may be given.
    expire_time: int
    #: Reject the order if it would trade at once.
    post_only: bool
    #: What happens if the order would trade with another order of its account.
    self_trade: pb.SelfTrade
    #: The ``cl_ord_id`` of an open order: one of the two cancels the other.
    partner: int | str
    #: Whether the order waits until the price has moved in its favour to ``stop_price``.
    take_profit: bool
    #: The price that a trade must reach before a ``trail`` starts to follow.
    activation_price: DecimalValue
    #: For a market order or an IOC limit order, the maximum notional to trade, instead of a quantity.
    amount: DecimalValue
    #: In a contract: the position that the order belongs to, in hedge mode.
    position_side: pb.PositionSide
    #: In a contract: the order may only reduce the position.
    reduce_only: bool
    #: In a contract: a conditional market order without a quantity, which closes the position when it triggers.
    close_position: bool
    #: In a contract: a conditional order follows the mark price instead of the last price.
    by_mark: bool
    #: In a contract: a conditional order expires when the position that it would reduce is closed.
    ends_with_position: bool


class WrittenRules(TypedDict, total=False):
    """The rules that programs, the options of ``instrument set`` and venue files all write in the same way.

    Attributes
    ----------
    low_price
        Reject orders with a limit price below this price.
    high_price
        Reject orders with a limit price above this price.
    min_quantity
        Minimum quantity of an order.
    max_quantity
        Maximum quantity of an order.
    min_amount
        Minimum notional (price times quantity) of an order. It does not apply to market orders.
    max_amount
        Maximum notional (price times quantity) of an order.
    collar
        How far past the best price a market order may trade, as a price difference such as `0.50`. The rest of the
        order is cancelled.
    band
        The dynamic price band: the maximum distance of a trade from the last trade price, as a price difference such as
        `2.00`. An order that would trade outside the band starts a volatility auction.
    static_band
        The static price band: the maximum distance of a trade from the reference price, as a price difference such as
        `5.00`. An order that would trade outside the band starts a volatility auction.
    reference_price
        The centre of the static band. A band without one takes the last price, or else that of the first trade. While a
        static band is set, each auction price becomes the new reference price.
    cancel_beyond_band
        Cancel the part of an order that would trade outside a price band, instead of starting a volatility auction.
    positions
        Track each account's position in this instrument.  It stays on while an account has a position limit there.
    pro_rata
        Allocate an incoming order among the resting orders at a price in proportion to their displayed quantity,
        instead of by time priority.
    min_share
        Minimum quantity of a pro-rata allocation. Smaller allocations are dropped, and their quantity is allocated by
        time priority.
    top_order
        With pro-rata allocation, first fill the resting order that established the best price.
    price_steps
        A tick table, as pairs of a starting price and a tick size. `0:0.01 10:0.05` means a tick size of 0.01 for
        prices up to 10, and 0.05 for higher prices.
    reprice_post_only
        Move a post-only order that would trade immediately to the nearest price at which it can rest, instead of
        rejecting it.
    anonymous
        Hide the parties of a trade from each other: the response to a command omits the reports of other accounts.

    """

    low_price: DecimalValue
    high_price: DecimalValue
    min_quantity: DecimalValue
    max_quantity: DecimalValue
    min_amount: DecimalValue
    max_amount: DecimalValue
    collar: DecimalValue
    band: DecimalValue
    static_band: DecimalValue
    reference_price: DecimalValue
    cancel_beyond_band: bool
    positions: bool
    pro_rata: bool
    min_share: DecimalValue
    top_order: bool
    price_steps: str
    reprice_post_only: bool
    anonymous: bool


class RuleArguments(WrittenRules, total=False):
    """Rules of an instrument, as in ``InstrumentRules`` of the protocol."""

    #: The trading phase to switch to.
    phase: pb.Phase
    #: The length of a volatility auction, in nanoseconds.
    auction_time: int
    #: The fee for the resting order of a trade, in millionths of the notional.  A negative fee is a rebate, which
    #: requires that fees are paid in the quote asset; the instrument's status shows it as ``maker_rebate``.
    maker_fee: int
    #: The fee for the incoming order of a trade, in millionths of the notional.
    taker_fee: int
    #: The maximum number of significant digits in a price, counted in ticks.
    price_digits: int
    #: A random seed above 0, which makes icebergs show a varying quantity each time they refresh.
    refresh_seed: int
    #: When continuous trading begins every day, in nanoseconds since midnight, UTC.
    continuous_at: int
    #: When the pre-open phase begins every day, in nanoseconds since midnight, UTC.
    pre_open_at: int
    #: When the opening auction begins every day, in nanoseconds since midnight, UTC.
    opening_auction_at: int
    #: When the closing auction begins every day, in nanoseconds since midnight, UTC.
    closing_auction_at: int
    #: When trading ends every day, in nanoseconds since midnight, UTC.
    closed_at: int
    #: The closing time: a datetime with a time zone, or nanoseconds since the epoch.  The instrument is then halted,
    #: and its orders are cancelled.  To resume, move or remove this time, and set a ``phase``.
    closes_at: Time


class LimitArguments(TypedDict, total=False):
    """Limits of an account, as in ``AccountLimits`` of the protocol."""

    #: The account can only cancel and reduce.  Setting this cancels its orders.
    blocked: bool
    #: Self-trade prevention treats the accounts of one group as one account.
    group: int
    #: The maximum number of open orders.
    max_orders: int
    #: The maximum number of new orders and amendments in one second of the exchange's time.
    max_rate: int
    #: In one instrument: the maximum quantity of an order.
    max_order_quantity: DecimalValue
    #: In one instrument: the maximum notional of an order.
    max_order_amount: DecimalValue
    #: In one instrument: the maximum position, long or short.  It turns on the instrument's rule ``positions``.
    max_position: DecimalValue


class LimitsChange(LimitArguments, total=False):
    """Limits together with their account, and with a symbol if they apply to one instrument."""

    #: The account whose limits change.
    account: Required[int]
    #: The instrument, for the limits that apply to one.
    symbol: str


class FeeArguments(TypedDict, total=False):
    """An account's own fee rates, in millionths of the notional.  None returns to the instrument's rate."""

    #: The rate for fills of resting orders; below 0 for a rebate.
    maker_fee: int | None
    #: The rate for fills of incoming orders.
    taker_fee: int | None


class PageArguments(TypedDict, total=False):
    """Which rows of the journal a page has.  They are always in order, the oldest first."""

    #: Only rows from this time on.
    since: Time | None
    #: Only rows before this time.
    until: Time | None
    #: The maximum number of rows, up to 10,000; by default 1,000.
    limit: int
    #: The ``next`` of the page before.
    after: bytes
    #: The last rows instead of the first.
    newest: bool
    #: Leave out the rows that are beyond the retention, instead of raising GapError.  Lost entries still raise it.
    skip_expired: bool


class ReportArguments(PageArguments, total=False):
    """Which reports or orders are asked for; all that is given has to match."""

    #: Only this instrument.
    symbol: str
    #: Only the order with this id of the exchange.
    order_id: int
    #: The newest order that has or had this client id.
    cl_ord_id: int | str
    #: Only orders from this id on.
    first_order_id: int
    #: Only fills from this trade id on.
    first_trade_id: int
    #: Only orders with a lower id, for paging backwards.
    before_order_id: int
    #: Only fills.
    executions: bool
    #: Only the reports that are about no order: movements of money, and the events of futures.
    events: bool
    #: An ``OrderKind`` of journal.proto.  To save time, a list of orders may leave out those of other kinds.
    kind: int
    #: All accounts instead of the reader's account.  With certificates, this requires the admin role.
    all_accounts: bool
    #: The page may have packed records instead of messages; :func:`.packed_pages.page_rows` reads both forms.
    packed: bool


_DECIMAL_SETTINGS: Final = frozenset(
    name
    for kind in (RuleArguments, LimitArguments)
    for name, hint in get_type_hints(kind).items()
    if hint == DecimalValue
)


def assets_of(instrument: pb.Instrument) -> dict[str, Any]:
    """The arguments of ``set_assets`` that an instrument has; none without assets."""
    if not instrument.HasField("assets"):
        return {}
    found = {name: getattr(instrument.assets, name) for name in ASSET_OPTIONS}
    return found | {"fee_mode": "received" if found["fee_mode"] == pb.FEE_MODE_RECEIVED else "quote"}


def ranked_accounts(name: str, text: str) -> list[int]:
    """The accounts of a ranking such as ``1-30,40``, in rising order; ``name`` is for the error."""
    found: set[int] = set()
    for part in text.split(","):
        first, last = account_range(part.strip()) or (1, 0)
        if 0 <= last - first < _MAX_RANKED:
            found.update(range(first, last + 1))
        if not 0 <= last - first < _MAX_RANKED or len(found) > _MAX_RANKED:
            raise ValueError(f"{name} {text[:40]!r} is not 1 to {_MAX_RANKED} accounts, written as 1-30 or 7,9,20-29")
    return sorted(found)


def phase_of(name: PhaseName) -> pb.Phase:
    """The phase with a name that people write."""
    return cast("pb.Phase", pb.Phase.Value(f"PHASE_{name.upper().replace('-', '_')}"))


def phase_name(phase: int) -> str:
    """The argument of :func:`phase_of`."""
    return pb.Phase.Name(phase).removeprefix("PHASE_").lower().replace("_", "-")


def time_of_day_ns(text: str) -> int:
    """Nanoseconds since midnight, which itself counts as 24:00; 0 for ``never``."""
    if text == "never":
        return 0
    found = re.fullmatch(r"([0-9]{2}):([0-5][0-9])(?::([0-5][0-9]))?", text, re.ASCII)
    seconds = int(found[1]) * 3600 + int(found[2]) * 60 + int(found[3] or 0) if found else -1
    if not 0 <= seconds <= _UNITS_S["d"]:
        raise ValueError(f"{text[:40]!r} is not a time such as 09:30, nor `never`")
    return (seconds or _UNITS_S["d"]) * 10**9


def closing_time_ns(text: str) -> int:
    """Nanoseconds since the epoch of a date with an optional time, in UTC unless it has an offset; 0 for ``never``."""
    if text == "never":
        return 0
    try:
        time = datetime.fromisoformat(text)
    except ValueError:
        examples = "2030-03-01, 2030-03-01T18:00 or 2030-03-01T18:00+01:00"
        raise ValueError(f"{text[:40]!r} is not a date such as {examples}, nor `never`") from None
    if time.year not in CLOSING_YEARS:
        raise ValueError(f"{text[:40]!r} is not in the years {CLOSING_YEARS[0]} to {CLOSING_YEARS[-1]}")
    return time_ns("", time if time.tzinfo else time.replace(tzinfo=UTC))


def closing_time_text(closes_at: int) -> str:
    """The argument of :func:`closing_time_ns`, to a microsecond."""
    return from_ns(closes_at).isoformat().replace("+00:00", "Z") if closes_at else "never"


def set_client_id(message: Any, prefix: str, name: int | str) -> None:
    """Set a client order id, which is a number or a text."""
    field = "text_id" if isinstance(name, str) else "cl_ord_id"
    setattr(message, prefix + field, name)


def decimal_text(field: str, value: object) -> str:
    """A string as it is, and a Decimal or an integer without exponent and trailing zeros.

    Equal numbers get the same text, so that a request id recognizes its request.  Raises TypeError for a float, which
    is inexact, and ValueError for a number that is not finite or has too many digits.
    """
    if isinstance(value, str):
        return value
    if isinstance(value, Decimal):
        return _plain_text(field, value)
    if isinstance(value, bool) or not isinstance(value, Integral):
        kinds = "a decimal string such as '99.95', a Decimal or an int"
        raise TypeError(f"{field}: {value!r:.40} is {type(value).__name__}, not {kinds}")
    if abs(int(value)) >= 10**MAX_TEXT:
        raise ValueError(f"{field}: the integer has more than {MAX_TEXT} digits")
    return str(int(value))


def _plain_text(field: str, number: Decimal) -> str:
    if not number.is_finite():
        raise ValueError(f"{field}: {number!s:.40} is not a finite number")
    if not number:
        return "0"
    # Written out, 1E+999999999 would take a gigabyte.
    if abs(number.adjusted()) < MAX_TEXT:
        # Decimal.normalize() would round to the precision of the thread's context.
        text = format(number, "f")
        if "." in text:
            text = text.rstrip("0").removesuffix(".")
        if len(text) <= MAX_TEXT:
            return text
    raise ValueError(f"{field}: {number!s:.40} takes more than {MAX_TEXT} characters without an exponent")


def with_decimal_texts(arguments: Mapping[str, object]) -> dict[str, Any]:
    """Rules or limits in which each price, quantity and notional is a text.  Counts, rates and times stay integers."""
    return {
        name: decimal_text(name, value) if name in _DECIMAL_SETTINGS and value is not None else value
        for name, value in arguments.items()
    }


def rules_message(rules: Mapping[str, Any]) -> pb.InstrumentRules:
    """The message for the keywords of :class:`RuleArguments`."""
    fields = with_decimal_texts(rules)
    if (rules.get("maker_fee") or 0) < 0:
        fields["maker_rebate"] = -fields.pop("maker_fee")
    if rules.get("closes_at") is not None:
        fields["closes_at"] = whole_number("closes_at", time_ns("closes_at", rules["closes_at"]), bits=63)
    return pb.InstrumentRules(**fields)


def whole_number(field: str, value: Any, bits: int = 32) -> int:
    """A number that a field of a message can hold; protobuf's own errors name no field."""
    try:
        number = operator.index(value)
    except TypeError:
        raise TypeError(f"{field}: {value!r} is {type(value).__name__}, not a whole number") from None
    if not 0 <= number < 2**bits:
        raise ValueError(f"{field}: {number} is not from 0 to {2**bits - 1}")
    return number


def time_ns(field: str, time: Time) -> int:
    """Nanoseconds since the epoch."""
    if isinstance(time, datetime):
        if time.utcoffset() is None:
            raise ValueError(f"{field}: {time} has no time zone; give it one, such as tzinfo=datetime.UTC")
        # The times of pandas are datetimes with nanoseconds.
        return duration_ns(field, time - EPOCH) + int(getattr(time, "nanosecond", 0))
    return _integer(field, time, "a datetime")


def duration_ns(field: str, duration: Duration) -> int:
    """Nanoseconds."""
    if isinstance(duration, str):
        if not (parts := _DURATION.fullmatch(duration)):
            raise ValueError(f"{field}: {duration[:40]!r} is not a number with one of s, m, h, d and w, such as 5m")
        return int(parts[1]) * _UNITS_S[parts[2]] * 10**9
    if isinstance(duration, timedelta):
        return duration // timedelta(microseconds=1) * 1000
    return _integer(field, duration, "a timedelta")


def _integer(field: str, value: Any, other_kind: str) -> int:
    try:
        return operator.index(value)
    except TypeError:
        raise TypeError(f"{field}: {value!r} is {type(value).__name__}, not {other_kind} or nanoseconds") from None
