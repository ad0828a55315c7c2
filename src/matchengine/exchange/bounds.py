"""The values that rules and limits can have, for commands and for snapshots alike."""

from __future__ import annotations

from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.types import A_DAY, MAX_INT64, WHOLE_RATE, Limit, Phase, Rule

#: Of each limit that holds for all instruments.
HIGHEST_LIMITS: Final[dict[int, int]] = {
    **{limit: MAX_INT64 for limit in Limit if limit < Limit.MAX_ORDER_QUANTITY},
    Limit.BLOCKED: 1,
    Limit.GROUP: 2**32 - 1,
}
_HIGHEST_RULES: Final[dict[int, int]] = {
    **dict.fromkeys(Rule, MAX_INT64),
    **{rule: A_DAY for rule in Rule if Rule.CONTINUOUS_AT <= rule <= Rule.CLOSED_AT},
    **dict.fromkeys((Rule.POSITIONS, Rule.PRO_RATA, Rule.REPRICE_POST_ONLY), 1),
    **dict.fromkeys((Rule.TOP_ORDER, Rule.ANONYMOUS, Rule.CANCEL_BEYOND_BAND, Rule.CALENDAR), 1),
    **dict.fromkeys((Rule.MAKER_FEE, Rule.TAKER_FEE), WHOLE_RATE),
    Rule.PRICE_DIGITS: len(str(MAX_INT64)),
}
#: The first level of those that have come later than the others.
_LATER_RULES: Final[dict[int, int]] = {
    **dict.fromkeys((Rule.TOP_ORDER, Rule.TOP_BID, Rule.TOP_ASK), levels.TOP_ORDERS),
    Rule.PRICE_STEP: levels.TICK_TABLES,
    Rule.ANONYMOUS: levels.ANONYMOUS_INSTRUMENTS,
    Rule.CANCEL_BEYOND_BAND: levels.CANCELLING_BANDS,
    **dict.fromkeys((Rule.STATIC_BAND, Rule.REFERENCE_PRICE), levels.STATIC_BANDS),
    **dict.fromkeys((Rule.DAY_END, Rule.CALENDAR), levels.TRADING_DAYS),
}


def is_rule_value(rule: int, value: int, level: int) -> bool:
    """Whether a rule exists at a level, and can have a value there.

    Which fees fit the assets of an instrument is for its books to say.
    """
    if rule == Rule.PHASE:
        return value in list(Phase) and (value != Phase.DELISTED or level >= levels.RELISTING)
    if rule == Rule.END_DAY:
        return value == 1 and level >= levels.TRADING_DAYS
    lowest = -WHOLE_RATE if rule == Rule.MAKER_FEE and level >= levels.BALANCES else 0
    return lowest <= value <= _HIGHEST_RULES.get(rule, -1) and level >= _LATER_RULES.get(rule, 0)
