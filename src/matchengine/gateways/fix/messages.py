"""The messages that the gateway understands, with the fields that it reads and the values that FIX 4.4 gives them."""

from collections.abc import Mapping
from typing import Final

from matchengine.gateways.fix.dictionary import (
    DATE,
    DECIMAL,
    FLAG,
    TIME,
    WHOLE,
    WRONG_VALUE,
    Dictionary,
    Format,
    Layout,
    RepeatingGroup,
    at_most,
    one_of,
)

#: Names that go to the exchange or into answers, which are kept; no valid one is longer.
_NAME: Final = at_most(64)

#: MsgType (35) of the requests about orders.
NEW_ORDER, CANCEL, REPLACE, STATUS_REQUEST, MASS_CANCEL = "D", "F", "G", "H", "q"
#: The tags of prices and quantities.
DECIMALS: Final = frozenset({38, 44, 99, 110, 111, 152, 211})

FIELDS: Final = {
    **dict.fromkeys((11, 37, 41, 55, 115, 116, 128, 129, 131, 144, 145), _NAME),
    **dict.fromkeys((262, 320, 324, 335, 336, 568, 581, 584, 710, 790), _NAME),
    **dict.fromkeys((7, 16, 34, 36, 45, 98, 108, 146, 264, 267, 384, 386, 453, 580, 789), WHOLE),
    **dict.fromkeys(DECIMALS, DECIMAL),
    **dict.fromkeys((43, 97, 123, 141, 266, 464, 8013), FLAG),
    **dict.fromkeys((52, 60, 122, 126), TIME),
    **dict.fromkeys((75, 432, 715), DATE),
    18: Format("[0-9A-Za-e](?: [0-9A-Za-e])*+", WRONG_VALUE),
    21: one_of("1 2 3"),
    40: Format("[1-9A-MP]", WRONG_VALUE),
    54: Format("[1-9A-G]", WRONG_VALUE),
    59: one_of("0 1 2 3 4 5 6 7"),
    263: one_of("0 1 2"),
    265: one_of("0 1"),
    269: Format("[0-9A-C]", WRONG_VALUE),
    321: one_of("0 1 2 3"),
    530: one_of("1 2 3 4 5 6 7"),
    559: one_of("0 1 2 3 4"),
    569: one_of("0 1 2 3 4"),
    585: one_of("1 2 3 4 5 6 7 8"),
    724: one_of("0 1 2 3"),
    835: one_of("0 1"),
    836: one_of("0 1 2 3"),
}

#: The messages of the session layer.
SESSION: Final = {
    "0": Layout(optional=frozenset({112})),
    "1": Layout((112,)),
    "2": Layout((7, 16)),
    "3": Layout((45,), frozenset({58, 354, 355, 371, 372, 373})),
    "4": Layout((36,), frozenset({123})),
    "5": Layout(optional=frozenset({58, 354, 355})),
    "A": Layout(
        (98, 108), frozenset({95, 96, 141, 383, 464, 553, 554, 789, 8013}), {384: RepeatingGroup(372, frozenset({385}))}
    ),
}

#: The groups that clients send most: parties and trading sessions.  Only their counts are checked.
_USUAL_GROUPS: Final = {453: RepeatingGroup(448), 386: RepeatingGroup(336)}
_SYMBOLS: Final = {146: RepeatingGroup(55)}
#: What an order may have beyond instrument, side and type.
_TERMS: Final = (1, 18, 38, 44, 59, 99, 110, 111, 126, 152, 211, 432, 835, 836)


def _request(
    required: tuple[int, ...], optional: tuple[int, ...] = (), groups: Mapping[int, RepeatingGroup] = _USUAL_GROUPS
) -> Layout:
    return Layout(required, frozenset(optional), groups, is_open=True)


#: Orders and what can be done with them.
ORDERS: Final = {
    NEW_ORDER: _request((11, 55, 54, 60, 40), _TERMS),
    CANCEL: _request((41, 11, 55, 54, 60), (1, 37)),
    REPLACE: _request((41, 11, 55, 54, 60, 40), (37, *_TERMS)),
    STATUS_REQUEST: _request((55, 54), (1, 11, 37, 790)),
    MASS_CANCEL: _request((11, 530, 60), (1, 54, 55), {}),
}

#: Questions: instruments, open orders, trades, positions, and the price of a quantity.
QUERIES: Final = {
    "x": _request((320, 559), (55, 263), {}),
    "c": _request((320, 321), (55, 263), {}),
    "AF": _request((584, 585), (1, 54, 55), {}),
    "AD": _request((568, 569), (11, 17, 37, 54, 55, 263, 527, 571, 580, 880), {}),
    "AN": _request((710, 724, 1, 581, 715, 60), (55, 263)),
    "R": _request((131, 146), (), _SYMBOLS),
}

#: What a client can subscribe to.
MARKET_DATA: Final = {
    "V": _request((262, 263, 264, 267, 146), (265, 266), {267: RepeatingGroup(269), **_SYMBOLS}),
    "e": _request((324, 55, 263), (), {}),
    "g": _request((335, 263), (336,), {}),
}

#: The tag of the id by which a BusinessMessageReject names a request, also one of a type that is not offered.
REQUEST_IDS: Final = {
    **dict.fromkeys((*ORDERS, "AB", "AC"), 11),
    **dict.fromkeys(("E", "K", "L", "M"), 66),
    **dict.fromkeys(("S", "Z", "i"), 117),
    **dict.fromkeys(("c", "v", "x", "z"), 320),
    "R": 131,
    "V": 262,
    "e": 324,
    "g": 335,
    "s": 548,
    "AD": 568,
    "AF": 584,
    "AN": 710,
    "BE": 923,
}

DICTIONARY: Final = Dictionary({**SESSION, **ORDERS, **QUERIES, **MARKET_DATA}, FIELDS)
