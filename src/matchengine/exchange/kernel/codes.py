"""The numbers of :mod:`matchengine.exchange.types` as constants that the compiler folds into the code.

A test holds both equal.
"""

from __future__ import annotations

from typing import Final

MAX_INT64: Final = 0x7FFF_FFFF_FFFF_FFFF
LOW_32: Final = 0xFFFF_FFFF
#: The sum of two numbers below this fits into 63 bits.  The compiler keeps a constant above 2^62 as an object, so
#: checks of sums compare with this one first.
HALF: Final = 1 << 61

COMMAND_SIZE: Final = 48
ORDER_SIZE: Final = 44
ACCOUNT_SIZE: Final = 12
#: From level 2 on, with the partner; and at level 1.
TERMS_SIZE: Final = 36
TERMS_SIZE_1: Final = 28
TIMER_SIZE: Final = 12
LIMIT_SIZE: Final = 16
STATISTICS_SIZE: Final = 36
TRAIL_SIZE: Final = 24
UNSEEN_SIZE: Final = 68
STEP_SIZE: Final = 20
ENDING_SIZE: Final = 16
RULE_SIZE: Final = 16
REPORT_SIZE: Final = 88
REPORT_WORDS: Final = 11
UPDATE_SIZE: Final = 40

# command types
NEW: Final = 68
CANCEL: Final = 70
REPLACE: Final = 71
REDUCE: Final = 82
CANCEL_ALL: Final = 113
TERMS: Final = 84
SET_RULE: Final = 102
SET_LIMIT: Final = 108
#: The kind of the batches in which SET_RULE may stand.
KIND_RULES: Final = 3

BUY: Final = 1
SELL: Final = 2
MARKET: Final = 1
LIMIT: Final = 2
STOP: Final = 3
STOP_LIMIT: Final = 4
DAY: Final = 0
GTC: Final = 1
AT_THE_OPENING: Final = 2
IOC: Final = 3
FOK: Final = 4
GTD: Final = 6
AT_THE_CLOSE: Final = 7
#: A day in nanoseconds.
A_DAY: Final = 86_400_000_000_000
A_MILLION: Final = 1_000_000
#: Of an iceberg.
MAX_PARTS: Final = 100
#: Of one order among those at a price.
MAX_SHARES: Final = 1000
LENIENT_CHANGES: Final = 7
REPORTED_ADMISSIONS: Final = 7
#: Of a positive number of 64 bits.
MAX_DIGITS: Final = 19

# flags
QUANTITY_IS_LEAVES: Final = 1
LOSE_PLACE: Final = 2
POST_ONLY: Final = 32
KEEP_PRICE: Final = 64
KEEP_QUANTITY: Final = 128
#: The flags of a REPLACE at level 0.
OLD_FLAGS: Final = 3
#: What a stop price is, if not a price: the distance at which it follows.
TRAIL_TICKS: Final = 1
TRAIL_PERCENT: Final = 2
#: From which price a pegged order gets its own.
PEG_MIDPOINT: Final = 2
PEG_MARKET: Final = 4
PEG_PRIMARY: Final = 5
#: Comes on top of one of these if the order's price follows the book; and the greatest offset then, in ticks.
FLOATING: Final = 8
MAX_FLOATING_OFFSET: Final = 100
#: Three bits, from this one on, are a SelfTrade.
SELF_TRADE: Final = 4
SELF_TRADE_SHIFT: Final = 2
SELF_TRADES: Final = 28

# phases
CONTINUOUS: Final = 0
PRE_OPEN: Final = 1
OPENING_AUCTION: Final = 2
CLOSING_AUCTION: Final = 4
CLOSED: Final = 5
HALTED: Final = 7
VOLATILITY_AUCTION: Final = 9
DELISTED: Final = 10

#: Bit n is set where n is a phase that a command can begin.
PHASES: Final = 0x2B7

# rules of an instrument
PHASE: Final = 1
LOW_PRICE: Final = 2
HIGH_PRICE: Final = 3
MIN_QUANTITY: Final = 4
MAX_QUANTITY: Final = 5
MIN_AMOUNT: Final = 6
MAX_AMOUNT: Final = 7
COLLAR: Final = 8
BAND: Final = 9
AUCTION_TIME: Final = 10
AUCTION_END: Final = 11
DUE: Final = 12
POSITIONS: Final = 13
MAKER_FEE: Final = 14
TAKER_FEE: Final = 15
CONTINUOUS_AT: Final = 16
PRE_OPEN_AT: Final = 17
OPENING_AUCTION_AT: Final = 18
CLOSING_AUCTION_AT: Final = 20
CLOSED_AT: Final = 21
PRO_RATA: Final = 22
MIN_SHARE: Final = 23
PRICE_DIGITS: Final = 24
REPRICE_POST_ONLY: Final = 25
REFRESH_SEED: Final = 26
TOP_ORDER: Final = 27
TOP_BID: Final = 28
TOP_ASK: Final = 29
PRICE_STEP: Final = 30
ANONYMOUS: Final = 31
CANCEL_BEYOND_BAND: Final = 32
STATIC_BAND: Final = 33
REFERENCE_PRICE: Final = 34

#: In which units of an instrument a number is counted; and by these units, bit n is set where rule n has it.
TICKS: Final = 1
LOTS: Final = 2
AMOUNT: Final = 3
RULES_IN_TICKS: Final = 0x6_0000_030C
RULES_IN_LOTS: Final = 0x80_0030
RULES_IN_AMOUNTS: Final = 0xC0

# limits of an account
BLOCKED: Final = 1
GROUP: Final = 2
MAX_ORDERS: Final = 3
MAX_RATE: Final = 4
ORDERS: Final = 5
SECOND: Final = 6
RATE: Final = 7
MAX_ORDER_QUANTITY: Final = 8
MAX_ORDER_AMOUNT: Final = 9
MAX_POSITION: Final = 10

# self-trade prevention
CANCEL_NEWEST: Final = 1
CANCEL_OLDEST: Final = 2
CANCEL_BOTH: Final = 3
DECREMENT: Final = 4
#: Stands in the place of one for an order that ends with the auction; from level 4 on, only with a closing auction.
AUCTION_ONLY: Final = 8
#: From level 4 on: for one that ends with the opening auction.
OPENING_ONLY: Final = 9

# exec_type and ord_status, as they stand in the two lowest bytes of a report
ACCEPTED: Final = 0x3030  # NEW, NEW
TRADED_PART: Final = 0x3146  # TRADE, PARTIALLY_FILLED
TRADED_FULL: Final = 0x3246  # TRADE, FILLED
CANCELED: Final = 0x3434  # CANCELED, CANCELED
REPLACED_NEW: Final = 0x3035  # REPLACED, NEW
REPLACED_PART: Final = 0x3135  # REPLACED, PARTIALLY_FILLED
REPLACED_FULL: Final = 0x3235  # REPLACED, FILLED
REJECTED: Final = 0x3838  # REJECTED, REJECTED
RESTATED_NEW: Final = 0x3044  # RESTATED, NEW
RESTATED_PART: Final = 0x3144  # RESTATED, PARTIALLY_FILLED
EXPIRED: Final = 0x4343  # EXPIRED, EXPIRED
TRIGGERED: Final = 0x304C  # TRIGGERED, NEW
ALL_CANCELED: Final = 0x3472  # ALL_CANCELED, CANCELED
AMEND_REJECTED: Final = 0x3839  # CANCEL_REJECTED, REJECTED
AMEND_REJECTED_NEW: Final = 0x3039  # CANCEL_REJECTED, NEW
AMEND_REJECTED_PART: Final = 0x3139  # CANCEL_REJECTED, PARTIALLY_FILLED

#: Both kinds of rejection have these bits of exec_type.
REJECTION: Final = 0x38
REJECTION_MASK: Final = 0xFE

# actions of book updates
ADDED: Final = 65
DELETED: Final = 68
TRADED: Final = 69
REDUCED: Final = 88
CROSSED: Final = 80
UNSEEN: Final = 85

# reasons
UNKNOWN_INSTRUMENT: Final = 1
UNKNOWN_ORDER: Final = 2
DUPLICATE_CL_ORD_ID: Final = 3
INVALID_SIDE: Final = 4
INVALID_ORD_TYPE: Final = 5
INVALID_TIME_IN_FORCE: Final = 6
INVALID_CL_ORD_ID: Final = 7
TOO_MANY_ACCOUNTS: Final = 8
POST_ONLY_WOULD_TRADE: Final = 9
PRICE_OFF_TICK: Final = 12
PRICE_ZERO: Final = 13
PRICE_NEGATIVE: Final = 14
PRICE_NOT_ALLOWED: Final = 16
INVALID_STOP_PRICE: Final = 17
PRICE_OUT_OF_LIMITS: Final = 18
QUANTITY_ZERO: Final = 23
QUANTITY_NEGATIVE: Final = 24
QUANTITY_OVERFLOW: Final = 25
QUANTITY_NOT_ALLOWED: Final = 26
INVALID_DISPLAY_QUANTITY: Final = 27
INVALID_MIN_QUANTITY: Final = 28
QUANTITY_OUT_OF_LIMITS: Final = 29
UNKNOWN_COMMAND: Final = 30
INVALID_FLAGS: Final = 31
INVALID_EXPIRE_TIME: Final = 33
TERMS_NOT_ALLOWED: Final = 34
NOT_IN_THIS_PHASE: Final = 35
AMOUNT_OUT_OF_LIMITS: Final = 36
INVALID_PARTNER: Final = 37
INVALID_PEG: Final = 38
NO_PRICE_FOR_PEG: Final = 39
IOC_REMAINDER: Final = 40
MARKET_REMAINDER: Final = 41
REDUCED_TO_ZERO: Final = 42
FOK_UNFILLED: Final = 43
SELF_TRADE_PREVENTED: Final = 44
MIN_QUANTITY_UNFILLED: Final = 45
BEYOND_COLLAR: Final = 46
AUCTION_REMAINDER: Final = 47
PARTNER_DONE: Final = 48
AUCTION: Final = 49
INVALID_RULE: Final = 53
INSTRUMENT_DELISTED: Final = 57
ACCOUNT_BLOCKED: Final = 60
TOO_MANY_ORDERS: Final = 61
TOO_FAST: Final = 62
POSITION_OUT_OF_LIMITS: Final = 63
INVALID_LIMIT: Final = 64
ACCOUNT_NOT_GRANTED: Final = 65
BEYOND_BAND: Final = 67
#: Bit n is set where a gateway may give n as its reason.
REASONS: Final = 0x001C_0701_C3F1_FCFF
