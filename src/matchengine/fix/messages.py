"""The messages that the gateway understands, with the fields that have a meaning for it or can do no harm."""

from __future__ import annotations

from typing import Final

from matchengine.fix.dictionary import (
    DATE,
    DECIMAL,
    FLAG,
    TIME,
    WHOLE,
    WRONG_VALUE,
    Dictionary,
    Format,
    Group,
    Layout,
    at_most,
    one_of,
)

#: Who stands behind an order; it has no effect here.
_PARTIES: Final = {453: Group(448, frozenset({447, 452}))}
#: How else an instrument is named: the exchange knows only its symbol.
_INSTRUMENT: Final = frozenset({15, 22, 48, 167, 207, 461})
#: For people: who handles an order, where it goes and how it is settled.
_NOTES: Final = frozenset({1, 21, 58, 63, 64, 75, 100, 114, 528, 581})

#: The groups of a MarketDataRequest: the tag of the count, and what each entry has.
ENTRY_TYPES: Final = (267, Group(269))
SYMBOLS: Final = (146, Group(55, _INSTRUMENT))
#: The group of a QuoteRequest.
QUOTED: Final = (146, Group(55, _INSTRUMENT | {38, 54, 60}))

#: Names that go to the exchange or into answers, which are kept; no valid one is longer.
_NAME: Final = at_most(64)

FIELDS: Final = {
    **dict.fromkeys((11, 41, 55, 115, 116, 128, 129, 131, 144, 145, 262, 320, 324, 568, 581, 584, 710, 790), _NAME),
    7: WHOLE,
    16: WHOLE,
    18: Format("[6aRPM]|6 [RPM]|[RPM] 6", WRONG_VALUE),
    21: one_of("1 2 3"),
    34: WHOLE,
    36: WHOLE,
    38: DECIMAL,
    40: one_of("1 2 3 4 P"),
    43: FLAG,
    44: DECIMAL,
    45: WHOLE,
    52: TIME,
    54: one_of("1 2"),
    59: one_of("0 1 2 3 4 6 7"),
    60: TIME,
    97: FLAG,
    98: WHOLE,
    99: DECIMAL,
    108: WHOLE,
    110: DECIMAL,
    111: DECIMAL,
    122: TIME,
    123: FLAG,
    126: TIME,
    141: FLAG,
    146: WHOLE,
    211: DECIMAL,
    263: one_of("0 1 2"),
    264: WHOLE,
    265: one_of("0 1"),
    266: FLAG,
    267: WHOLE,
    269: one_of("0 1 2 4 7 8 B"),
    384: WHOLE,
    432: DATE,
    453: WHOLE,
    464: FLAG,
    530: one_of("1 7"),
    559: one_of("0 4"),
    569: one_of("0 1"),
    585: one_of("1 7"),
    715: DATE,
    724: one_of("0"),
    789: WHOLE,
    835: one_of("0 1"),
    836: one_of("0 1"),
    8013: FLAG,
}

#: What an order may have beyond instrument, side and type.
_TERMS: Final = frozenset({18, 38, 44, 59, 99, 110, 111, 126, 211, 432, 835, 836})

#: The messages of the session layer.
SESSION: Final = {
    "0": Layout(optional=frozenset({112})),
    "1": Layout((112,)),
    "2": Layout((7, 16)),
    "3": Layout((45,), frozenset({58, 371, 372, 373})),
    "4": Layout((36,), frozenset({123})),
    "5": Layout(optional=frozenset({58})),
    "A": Layout(
        (98, 108), frozenset({95, 96, 141, 383, 464, 553, 554, 789, 8013}), {384: Group(372, frozenset({385}))}
    ),
}

#: Orders and what can be done with them.
ORDERS: Final = {
    "D": Layout((11, 55, 54, 60, 40), _INSTRUMENT | _NOTES | _TERMS, _PARTIES),
    "F": Layout((41, 11, 55, 54, 60), _INSTRUMENT | {1, 37, 38, 58}, _PARTIES),
    "G": Layout((41, 11, 55, 54, 60, 40), _INSTRUMENT | _NOTES | _TERMS | {37}, _PARTIES),
    "H": Layout((11, 55, 54), _INSTRUMENT | {1, 37, 790}, _PARTIES),
    "q": Layout((11, 530, 60), _INSTRUMENT | {1, 54, 55, 58}),
}

#: Questions: instruments, open orders, trades, positions, and the price of a quantity.
QUERIES: Final = {
    "x": Layout((320, 559), _INSTRUMENT | {55, 58, 263}),
    "AF": Layout((584, 585), _INSTRUMENT | {1, 54, 55}, _PARTIES),
    "AD": Layout((568, 569), _INSTRUMENT | {11, 37, 54, 55, 58, 263}, _PARTIES),
    "AN": Layout((710, 724, 1, 581, 715, 60), _INSTRUMENT | {55, 58, 263}, _PARTIES),
    "R": Layout((131, 146), frozenset({58}), dict([QUOTED])),
}

#: What a client can subscribe to.
MARKET_DATA: Final = {
    "V": Layout((262, 263, 264, 267, 146), frozenset({265, 266}), dict([ENTRY_TYPES, SYMBOLS])),
    "e": Layout((324, 55, 263), _INSTRUMENT),
}

DICTIONARY: Final = Dictionary({**SESSION, **ORDERS, **QUERIES, **MARKET_DATA}, FIELDS)
