"""The options with which ``matchengine instrument add`` and ``set`` give rules."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated, Any, TypedDict, cast, get_type_hints

from cyclopts import Parameter

from matchengine.cli.options import whole
from matchengine.util.times import SECOND_NS
from matchengine.venue.client.arguments import (
    RULE_RANGES,
    PhaseName,
    RuleArguments,
    WrittenRules,
    closing_time_ns,
    phase_of,
    time_of_day_ns,
)


def _time(parse: Callable[[str], int], metavar: str) -> Parameter:
    def convert(_: Any, tokens: Any) -> int:
        return parse(tokens[0].value)

    return Parameter(converter=cast("Callable[..., int]", convert), metavar=metavar)


_TimeOfDay = Annotated[int, _time(time_of_day_ns, "HH:MM")]

if TYPE_CHECKING:
    _TextRules = WrittenRules
else:
    # Programs may pass a Decimal or an int, but an option is always a text.
    _TextRules = TypedDict(
        "_TextRules",
        {name: bool if hint is bool else str for name, hint in get_type_hints(WrittenRules).items()},
        total=False,
    )
    _TextRules.__doc__ = WrittenRules.__doc__


class _ConvertedRules(TypedDict, total=False):
    """The rules that people write in another way than programs do.

    Attributes
    ----------
    phase
        The trading phase to begin now.
    auction_time
        Duration of a volatility auction in seconds. With 0, the auction lasts until a command ends it.
    maker_fee
        Fee for the resting order of a trade, in millionths of the notional: 1000 is 0.1%. A negative fee is a rebate.
        Fees require assets or `--positions`.
    taker_fee
        Fee for the incoming order of a trade, in millionths of the notional.
    price_digits
        Maximum number of significant digits in a price, so that higher prices move in larger steps. Digits are counted
        in ticks: with 3 digits and a tick size of 0.01, the step is 0.01 up to 10, and 0.10 from there up to 100.
    refresh_seed
        A random seed, any number above 0, that makes iceberg orders display a varying quantity each time they refresh.
        The seed is never shown.
    continuous_at
        When continuous trading begins every day, such as 09:30.
    pre_open_at
        When the pre-open phase begins every day. In this phase, orders are collected but not matched.
    opening_auction_at
        When the opening auction begins every day.
    closing_auction_at
        When the closing auction begins every day.
    closed_at
        When the market closes every day, which ends the trading day.
    closes_at
        When trading ends for good: a date such as `2030-03-01T18:00`, in UTC unless it has an offset. A date alone
        means the start of that day. The instrument is then halted, and its orders are cancelled.

    """

    phase: PhaseName
    auction_time: Annotated[int, whole(*RULE_RANGES["auction_time"])]
    maker_fee: Annotated[int, whole(*RULE_RANGES["maker_fee"])]
    taker_fee: Annotated[int, whole(*RULE_RANGES["taker_fee"])]
    price_digits: Annotated[int, whole(*RULE_RANGES["price_digits"])]
    refresh_seed: Annotated[int, whole(*RULE_RANGES["refresh_seed"])]
    continuous_at: _TimeOfDay
    pre_open_at: _TimeOfDay
    opening_auction_at: _TimeOfDay
    closing_auction_at: _TimeOfDay
    closed_at: _TimeOfDay
    closes_at: Annotated[int, _time(closing_time_ns, "DATE")]


TextRules = Annotated[_TextRules | None, Parameter(name="*")]
ConvertedRules = Annotated[_ConvertedRules | None, Parameter(name="*")]


def given_rules(texts: TextRules, converted: ConvertedRules) -> RuleArguments:
    """The keywords of the client's ``set_rules`` for the options that were given."""
    rules: dict[str, Any] = {**(texts or {}), **(converted or {})}
    if "phase" in rules:
        rules["phase"] = phase_of(rules["phase"])
    if "auction_time" in rules:
        rules["auction_time"] *= SECOND_NS
    return cast("RuleArguments", rules)
