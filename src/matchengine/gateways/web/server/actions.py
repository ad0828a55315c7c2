"""What a route means to faults and drills."""

from enum import Enum, auto


class Action(Enum):
    """What a request asks for."""

    PLACE = auto()
    REPLACE = auto()
    AMEND = auto()
    CANCEL = auto()
    CANCEL_ALL = auto()
    COUNTDOWN = auto()
    QUERY = auto()
    #: A query whose error says only that the order is not open.
    QUERY_IF_OPEN = auto()
    OPEN_ORDERS = auto()
    PAST_ORDERS = auto()
    OWN_TRADES = auto()
    #: Balances in spot, and positions in futures.
    HOLDINGS = auto()
    DEPTH = auto()
    CANDLES = auto()
    PRICES = auto()
    OTHER = auto()


class Subject(Enum):
    """The orders that a request is about.  The routes for orders see the legs of lists, but no conditional order."""

    ORDER = auto()
    LIST = auto()
    CONDITIONAL = auto()
