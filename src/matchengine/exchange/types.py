"""The trading vocabulary: enums that mostly use FIX's names and codes where FIX has them.

Prices are ticks and quantities are lots, both signed 64-bit integers.
"""

from enum import IntEnum

MAX_INT64 = 2**63 - 1
#: A day in nanoseconds.
A_DAY = 86_400 * 10**9
#: From level 8 on, a scheduled close does not uncross the book if the close, or an earlier phase change that is still
#: pending, is more than this many seconds overdue.  A shorter delay may be due to an election.
MAX_CLOSE_DELAY_S = 900
#: Maximum ratio of an iceberg order's quantity to its display quantity, from level 2 on.  Each slice is a separate
#: trade, so without a bound one order could cause more trades than any machine can execute.
MAX_PARTS = 100
#: Maximum number of resting orders that get a pro-rata allocation from one aggressor at one price.  They stay in the
#: book, so without a bound a batch of small orders could trade with all of them again and again.
MAX_SHARES = 1000
#: Maximum number of price ranges in an instrument's tick table.
MAX_RANGES = 32
#: Amounts are integers in an asset's smallest unit.  An asset's total over all accounts stays below this limit.
MAX_AMOUNT_UNITS = 10**38
#: A rate of 100 %: fee rates are in millionths.
WHOLE_RATE = 1_000_000
#: Means that an account has no fee rate of its own, so the instrument's rate applies.
NO_OWN_RATE = -(2**31)


class Side(IntEnum):
    """Side (FIX 54)."""

    BUY = 1
    SELL = 2


class OrdType(IntEnum):
    """OrdType (FIX 40)."""

    MARKET = 1
    LIMIT = 2
    STOP = 3
    STOP_LIMIT = 4


class TimeInForce(IntEnum):
    """TimeInForce (FIX 59): day, good till cancel, immediate or cancel, fill or kill, good till date.

    From level 4 on, an AT_THE_OPENING or AT_THE_CLOSE limit order takes part in that one auction only.  A market order
    that waits takes part in whichever auction comes next.
    """

    DAY = 0
    GTC = 1
    AT_THE_OPENING = 2
    IOC = 3
    FOK = 4
    GTD = 6
    AT_THE_CLOSE = 7


class CommandType(IntEnum):
    """The type of a packed command; the value is FIX's MsgType where FIX has such a message."""

    NEW = ord("D")
    CANCEL = ord("F")
    REPLACE = ord("G")
    REDUCE = ord("R")
    CANCEL_ALL = ord("q")
    #: Not a command, but a record with the attributes, conditions or futures terms of the next command.
    TERMS = ord("T")
    #: Stands for FIX's SecurityStatus message (35=f): sets a :class:`Rule` of an instrument.
    SET_RULE = ord("f")
    #: Sets a :class:`Limit` of an account.
    SET_LIMIT = ord("l")


#: The commands that refer to an open order.
AMENDMENTS = (CommandType.CANCEL, CommandType.REDUCE, CommandType.REPLACE)


class FuturesCommand(IntEnum):
    """The types of the commands that only the clearing house executes.  The value to set is in ``price``."""

    SET_LEVERAGE = ord("v")
    #: 1 for isolated margin, and 0 for cross margin.
    SET_MARGIN_TYPE = ord("i")
    #: 1 for hedge mode, and 0 for one-way mode.
    SET_POSITION_MODE = ord("h")
    #: MOVE_MARGIN and TRANSFER carry an amount; see :func:`~.codec.amount_fields`.  The ``side`` of a MOVE_MARGIN is a
    #: :class:`PositionSide`.
    MOVE_MARGIN = ord("j")
    TRANSFER = ord("w")
    #: The next three are operator commands, sent in batches of rules.  A SET_MARK of 0 releases the mark price.
    #: SET_EXEMPT exempts an account from margin (1), or ends the exemption (0).
    SET_MARK = ord("m")
    SET_FUNDING_RATE = ord("u")
    SET_EXEMPT = ord("x")


OPERATOR_FUTURES_COMMANDS = frozenset(
    {FuturesCommand.SET_MARK, FuturesCommand.SET_FUNDING_RATE, FuturesCommand.SET_EXEMPT}
)
TRADER_FUTURES_COMMANDS = frozenset(FuturesCommand) - OPERATOR_FUTURES_COMMANDS


class PositionSide(IntEnum):
    """BOTH is the net position of one-way mode; LONG and SHORT are the two positions of hedge mode.

    LONG and SHORT have the value of the :class:`Side` that opens them.
    """

    BOTH = 0
    LONG = 1
    SHORT = 2


class FuturesFlag(IntEnum):
    """Bits of the flags in the futures terms of a command, and in the futures part of a report."""

    REDUCE_ONLY = 1
    #: The next three are for conditional orders: the order closes the whole position, is triggered by the mark price,
    #: or expires when the position is closed.
    CLOSE_POSITION = 2
    BY_MARK = 4
    ENDS_WITH_POSITION = 8
    #: Only in commands: restrict an amendment or a cancel to orders in the book, or to conditional orders.
    ONLY_BOOK = 16
    ONLY_CONDITIONAL = 32
    #: The last four appear only in reports.  They mark a conditional order, a liquidation order, a position with
    #: isolated margin, and an account in hedge mode.
    CONDITIONAL = 64
    LIQUIDATION = 128
    ISOLATED = 256
    HEDGE_MODE = 512


class FuturesEvent(IntEnum):
    """The event in a MOVEMENT report with a futures part; it is stored in the report's ``ord_status``."""

    TRANSFER = 1
    FUNDING = 2
    FEE = 3
    INSURANCE_CLEAR = 4
    MARGIN_MOVED = 5
    MARGIN_CALL = 6
    LEVERAGE = 7
    MARGIN_TYPE = 8
    POSITION_MODE = 9


class OrderFlag(IntEnum):
    """The bits of a command's flags.  The three bits starting at ``SELF_TRADE`` hold a :class:`SelfTrade` value."""

    #: The quantity of a REPLACE is the new open quantity (LeavesQty), not the order's total quantity.
    QUANTITY_IS_LEAVES = 1
    #: A REPLACE gives up the order's time priority, unless the order is an untriggered stop.
    LOSE_PLACE = 2
    SELF_TRADE = 4
    #: The order must not take liquidity (ExecInst 6, "participate don't initiate").
    POST_ONLY = 32
    #: A REPLACE keeps the order's price, or its open quantity.
    KEEP_PRICE = 64
    KEEP_QUANTITY = 128


class ReplaceFlag(IntEnum):
    """Flags that a REPLACE may carry in its order type field, from level 8 on.

    Older senders may repeat the order's type in that field, so every flag includes the value 8, a bit that no order
    type has.
    """

    #: The command's self-trade prevention and post-only settings replace the order's, even if the order keeps its price
    #: or is an untriggered stop.  A command with neither setting turns both off.
    SET_CHOICES = 8
    #: Like SET_CHOICES, but the named setting is copied from the order.  The two flags can be combined.
    KEEP_SELF_TRADE = 9
    KEEP_POST_ONLY = 10


class AttributeFlag(IntEnum):
    """Bits of the flags in the attributes of an order, from level 7 on."""

    #: A take-profit order: it triggers in the same direction as a stop order on the opposite side.
    TAKE_PROFIT = 1
    #: The minimum quantity field holds the activation price, at which a trailing stop starts to trail.
    ACTIVATION = 2
    #: The quantity of a market order or an IOC limit order is a notional to trade, in ticks times lots.
    BY_AMOUNT = 4
    #: With ACTIVATION, from level 9 on: the activation price triggers like a stop price, not like a take-profit price.
    AFTER_LOSS = 8


#: The attribute flags that say how a stop order triggers.  Compare them under this mask: other flags may be set too.
STOP_FLAGS = AttributeFlag.TAKE_PROFIT | AttributeFlag.ACTIVATION | AttributeFlag.AFTER_LOSS
#: The books reject a new order with any other attribute flag.
VALID_ATTRIBUTE_FLAGS = STOP_FLAGS | AttributeFlag.BY_AMOUNT


class ConditionFlag(IntEnum):
    """Bits of the flags in the conditions of a command, from level 8 on."""

    #: The order to cancel or amend must be unfilled, or must be partially filled.
    ONLY_NEW = 1
    ONLY_PARTIALLY_FILLED = 2
    #: A REPLACE must lower the quantity.
    ONLY_LOWER = 4
    #: Reject the command if the last trade has already reached its stop price or activation price.
    REJECT_IF_REACHED = 8
    #: The command depends on the order that the last unlinked command entered.  It is attempted only if that order is
    #: open.  If the command is rejected, that order is cancelled, unless the reason is ACCOUNT_NOT_GRANTED.
    LINKED = 16
    #: A NEW cancels another order first.  If the cancel fails, the NEW is entered only with ALLOW_CANCEL_FAILURE.
    CANCEL_FIRST = 32
    ALLOW_CANCEL_FAILURE = 64
    #: With CANCEL_FIRST: cancel the other order even if the account's rate limit rejects the new order.
    CANCEL_IF_TOO_FAST = 128


class Trail(IntEnum):
    """How an order's stop price is interpreted: as a price, or as a trailing distance."""

    PRICE = 0
    #: The stop trails the last trade at this distance, in ticks or in hundredths of a percent.  In a contract, it can
    #: trail the mark price instead.
    TICKS = 1
    PERCENT = 2


class Peg(IntEnum):
    """PegPriceType (FIX 1094): the reference price of a pegged limit order.

    PRIMARY is the best price on the order's own side, MARKET the best price on the opposite side, and MIDPOINT lies
    halfway between them.  The order is priced once, on entry.  From level 3 on, a FLOATING peg (PegMoveType 0, FIX 835)
    follows its reference price.
    """

    NONE = 0
    MIDPOINT = 2
    MARKET = 4
    PRIMARY = 5
    FLOATING_MIDPOINT = 10
    FLOATING_MARKET = 12
    FLOATING_PRIMARY = 13


#: Added to a peg's code to make the peg floating.
FLOATING = 8
#: Maximum offset of a floating peg, in ticks.  Each offset has its own queue, and matching searches all of these
#: queues, so their number must be bounded.
MAX_FLOATING_OFFSET = 100


class SelfTrade(IntEnum):
    """Self-trade prevention: what happens if two orders of one owner would match.  The taker's setting applies."""

    ALLOWED = 0
    CANCEL_NEWEST = 1
    CANCEL_OLDEST = 2
    CANCEL_BOTH = 3
    #: Both orders are reduced by the smaller quantity, without a trade.
    DECREMENT = 4


class Phase(IntEnum):
    """TradingSessionSubID (FIX 625), except that continuous trading is 0, not 3, because it is the default phase.

    :data:`matchengine.exchange.phases.PHASES` says what each phase accepts.
    """

    CONTINUOUS = 0
    PRE_OPEN = 1
    OPENING_AUCTION = 2
    CLOSING_AUCTION = 4
    CLOSED = 5
    HALTED = 7
    VOLATILITY_AUCTION = 9
    #: Not in FIX: the instrument has been delisted.  SET_RULE cannot set this phase.  From level 3 on.
    DELISTED = 10


class Rule(IntEnum):
    """A trading rule of an instrument.  A rule that was never set has the value 0.

    Prices are in ticks, quantities in lots, notionals ("amounts") in ticks times lots, and times in nanoseconds.
    """

    #: The current :class:`Phase`.
    PHASE = 1
    #: Limit prices must lie between these two (LowLimitPrice and HighLimitPrice, FIX 1148 and 1149).
    LOW_PRICE = 2
    HIGH_PRICE = 3
    MIN_QUANTITY = 4
    MAX_QUANTITY = 5
    #: Bounds on an order's notional.  The minimum applies only to orders with a limit price, and so does the maximum
    #: below level 6.
    MIN_AMOUNT = 6
    MAX_AMOUNT = 7
    #: How far beyond the best price a market order may trade.
    COLLAR = 8
    #: The dynamic price band: how far from the last price an order may trade.  Beyond it, a volatility auction begins,
    #: or the order is cancelled with BEYOND_BAND.  AUCTION_TIME is the duration of that auction.
    BAND = 9
    AUCTION_TIME = 10
    #: When the current volatility auction ends, and when the next automatic phase change is due.  Read-only.
    AUCTION_END = 11
    DUE = 12
    #: If 1, the exchange tracks positions: it books fills to the accounts' positions.
    POSITIONS = 13
    #: Fee rates, in millionths of the notional.  They apply if the instrument has assets or tracks positions, unless
    #: the account has its own rates.  If fees are paid in the quote asset, a negative maker fee is a rebate, at a rate
    #: no higher than the taker's.  In an auction, both sides are makers, and there is no rebate.
    MAKER_FEE = 14
    TAKER_FEE = 15
    #: The daily schedule: when each phase begins, in nanoseconds since midnight UTC.  Midnight itself is written as
    #: A_DAY, because 0 means that the phase is not scheduled.
    CONTINUOUS_AT = 16
    PRE_OPEN_AT = 17
    OPENING_AUCTION_AT = 18
    CLOSING_AUCTION_AT = 20
    CLOSED_AT = 21
    #: If 1, an aggressor that cannot clear a price level is allocated pro rata among the displayed orders there.  The
    #: remainder is allocated by time priority.
    PRO_RATA = 22
    #: The minimum pro-rata allocation.  Smaller allocations are dropped, and their quantity joins the remainder.
    MIN_SHARE = 23
    #: Maximum number of significant digits in a price, counted in ticks, so the tick size grows with the price.
    PRICE_DIGITS = 24
    #: If 1, a POST_ONLY order that would take liquidity is repriced to the nearest price at which it can rest.
    REPRICE_POST_ONLY = 25
    #: A secret seed that randomizes the size of an iceberg's displayed slice when the slice is refreshed.
    REFRESH_SEED = 26
    #: If 1, the top order, which set the best price, is filled before the pro-rata allocation.  From level 3 on.
    TOP_ORDER = 27
    #: The order ids of the top bid and the top ask.  Read-only.
    TOP_BID = 28
    TOP_ASK = 29
    #: Adds a range to the tick table: the value is the tick size for prices from the command's ``quantity`` upwards.
    #: Ranges are added in ascending order, and a value and quantity of 0 clear the table.  A tick table overrides
    #: PRICE_DIGITS.  From level 3 on.
    PRICE_STEP = 30
    #: If 1, the answer to a trader's command omits the reports about other accounts' orders.  From level 3 on.
    ANONYMOUS = 31
    #: If 1, an order that would trade beyond the band starts no volatility auction.  Its remainder is cancelled, except
    #: that a floating peg rests instead.  From level 4 on.  From level 7 on, a displayed bid above the band or ask
    #: below it is also cancelled when an aggressor reaches it.
    CANCEL_BEYOND_BAND = 32
    #: The static price band, around a reference price that commands and auctions set.  From level 6 on.  From level 15
    #: on, a band without a reference price takes the last price, or else that of the first trade.
    STATIC_BAND = 33
    REFERENCE_PRICE = 34
    #: When the trading day ends.  Read-only.  DAY_END, CALENDAR and END_DAY exist from level 7 on.
    DAY_END = 35
    #: If 1, the instrument follows a calendar.  Its trading day is ended by the calendar, by END_DAY or by the phase
    #: CLOSED, instead of by the daily schedule or midnight UTC.
    CALENDAR = 36
    #: An action rather than a stored rule: setting it to 1 ends the trading day.
    END_DAY = 37
    #: The closing time, in nanoseconds since the epoch.  The instrument is then halted without an uncrossing, and its
    #: orders are cancelled.  No other phase can begin until the time is moved or removed.  From level 15 on.
    CLOSES_AT = 38


class Unit(IntEnum):
    """The unit of a number that depends on an instrument's tick size or lot size."""

    NONE = 0
    TICKS = 1
    LOTS = 2
    #: Ticks times lots.
    AMOUNT = 3


class Listing(IntEnum):
    """What an instrument definition does.  CHANGE and DELIST exist from level 3 on."""

    ADD = 0
    #: Change the tick size or lot size.  The instrument gets a new number.
    CHANGE = 1
    DELIST = 2


class Limit(IntEnum):
    """A risk limit or setting of an account.  A limit that was never set is 0, except for the two fee rates.

    The limits from MAX_ORDER_QUANTITY on are set per instrument; the others apply across all instruments.  From level
    11 on, the limits on size and open orders do not stop an order that closes a position in a contract at once.
    """

    #: If 1, the account can only cancel and reduce orders.  Setting this cancels its open orders.  The account can
    #: still move money and change its futures settings.
    BLOCKED = 1
    #: Accounts in the same group count as one owner for self-trade prevention.
    GROUP = 2
    #: Maximum number of open orders.
    MAX_ORDERS = 3
    #: Rate limit: the maximum number of NEW and REPLACE commands in each second of exchange time.  Cancels and
    #: reductions do not count, except for a reduction by REPLACE below level 7.
    MAX_RATE = 4
    #: Read-only counters for MAX_ORDERS and MAX_RATE: the number of open orders, the second that is being counted, and
    #: the number of commands counted in that second.  Each counter runs only while its limit is set.  ORDERS omits
    #: conditional orders in contracts.
    ORDERS = 5
    SECOND = 6
    RATE = 7
    #: Maximum quantity of one order, in lots, and maximum notional of one order.
    MAX_ORDER_QUANTITY = 8
    MAX_ORDER_AMOUNT = 9
    #: Maximum net position, long or short, in lots.  From level 11 on, it applies to each position of hedge mode
    #: separately.
    MAX_POSITION = 10
    #: The account's own fee rates, which override the instrument's rates; NO_OWN_RATE unless set.  From level 13 on.
    MAKER_FEE = 11
    TAKER_FEE = 12


class ExecType(IntEnum):
    """ExecType (FIX 150); CANCEL_REJECTED stands for FIX's OrderCancelReject message (35=9)."""

    NEW = ord("0")
    CANCELED = ord("4")
    REPLACED = ord("5")
    REJECTED = ord("8")
    CANCEL_REJECTED = ord("9")
    EXPIRED = ord("C")
    RESTATED = ord("D")
    TRADE = ord("F")
    #: A trade was busted.
    TRADE_CANCEL = ord("H")
    TRIGGERED = ord("L")
    #: Not in FIX: reports a balance change that none of the account's orders caused, or a :class:`FuturesEvent`.
    MOVEMENT = ord("M")
    #: Stands for FIX's OrderMassCancelReport message (35=r).
    ALL_CANCELED = ord("r")


class OrdStatus(IntEnum):
    """OrdStatus (FIX 39)."""

    NEW = ord("0")
    PARTIALLY_FILLED = ord("1")
    FILLED = ord("2")
    CANCELED = ord("4")
    REJECTED = ord("8")
    EXPIRED = ord("C")


class MovementKind(IntEnum):
    """Why a balance has changed."""

    DEPOSIT = 1
    TRANSFER = 2
    WITHDRAWAL_RESERVED = 3
    WITHDRAWAL_POSTED = 4
    WITHDRAWAL_VOIDED = 5
    FEE = 6
    #: BUST and TRADE appear only in the rows of :mod:`.movements`.  The reports of fills and busts carry a settlement
    #: part instead of a movement part.
    BUST = 7
    #: In a bust, the covering account makes up another account's shortfall, or is paid in return.
    COVER = 8
    TRADE = 9
    #: A transfer between an account's spot balance and its futures wallet.
    FUTURES_TRANSFER = 10
    #: A redemption destroys units, pays for them, charges its payer, or returns the rest to the payer.
    REDEMPTION = 11


class UpdateAction(IntEnum):
    """The type of an order book update, with ITCH's letters for add, delete, execute, partial cancel and trade."""

    ADDED = ord("A")
    DELETED = ord("D")
    TRADED = ord("E")
    REDUCED = ord("X")
    #: An auction trade.  Its price may differ from the orders' prices, so separate updates reduce the two orders.
    CROSSED = ord("P")
    #: A trade against a floating peg, which the book does not display.
    UNSEEN = ord("U")


class Reason(IntEnum):
    """Why a command was rejected, or an order was ended or reduced without a request.  The numbers never change.

    AUCTION is an exception: it marks a trade.
    """

    #: There is no reason, as when a command is accepted or an order reaches its expire time.
    NONE = 0
    #: No instrument has this symbol or number, or the command needs an instrument and names none.
    UNKNOWN_INSTRUMENT = 1
    #: The account has no such open order.  The order may belong to another account, or to a different instrument than
    #: the command specifies.
    UNKNOWN_ORDER = 2
    #: An open order of the account already has this client id.
    DUPLICATE_CL_ORD_ID = 3
    #: The side is neither buy nor sell.
    INVALID_SIDE = 4
    #: The order type is unknown, or needs a higher feature level.
    INVALID_ORD_TYPE = 5
    #: The time in force is unknown, needs a higher feature level, or is not allowed for this order type or for
    #: futures.
    INVALID_TIME_IN_FORCE = 6
    #: The client id is 0, or is not a valid text id.
    INVALID_CL_ORD_ID = 7
    #: The account is new, and the exchange has its maximum number of accounts.
    TOO_MANY_ACCOUNTS = 8
    #: The order is post-only, and would trade at once.
    POST_ONLY_WOULD_TRADE = 9
    #: The price is not a decimal number.
    PRICE_MALFORMED = 10
    #: The price has more decimals than the instrument allows.
    PRICE_TOO_PRECISE = 11
    #: The price is not a multiple of the tick size, or breaks the tick table or the limit on significant digits.
    PRICE_OFF_TICK = 12
    #: The price is 0, or is missing where the order needs one.
    PRICE_ZERO = 13
    #: The price is below 0.
    PRICE_NEGATIVE = 14
    #: The price is too large for 64 bits, or a peg's offset is too large.
    PRICE_OVERFLOW = 15
    #: A price is given for a market order, or for an amendment that keeps the price.
    PRICE_NOT_ALLOWED = 16
    #: The stop price, trail or activation price is missing or invalid, or does not apply to this order.
    INVALID_STOP_PRICE = 17
    #: The order's price, or a mark price that an operator sets, is outside the instrument's limits.
    PRICE_OUT_OF_LIMITS = 18
    #: The quantity is not a decimal number, or the order has both a quantity and an amount.
    QUANTITY_MALFORMED = 20
    #: The quantity has more decimals than the instrument allows.
    QUANTITY_TOO_PRECISE = 21
    #: The quantity is not a multiple of the lot size.
    QUANTITY_OFF_LOT = 22
    #: The quantity is 0, or the amount of an order by amount is too small for one lot.
    QUANTITY_ZERO = 23
    #: The quantity is below 0.
    QUANTITY_NEGATIVE = 24
    #: The quantity is too large for 64 bits, or the open and the executed quantity together would exceed 2^63 - 1.
    QUANTITY_OVERFLOW = 25
    #: A quantity is given for an amendment that keeps the quantity, or for an order that closes the whole position.
    QUANTITY_NOT_ALLOWED = 26
    #: The display quantity is negative or too small for the order's quantity, or is given for an order that cannot rest
    #: in the book.
    INVALID_DISPLAY_QUANTITY = 27
    #: The minimum quantity is negative or above the order's quantity, or is given for a stop or post-only order.
    INVALID_MIN_QUANTITY = 28
    #: The quantity is outside the limits of the instrument or the account.
    QUANTITY_OUT_OF_LIMITS = 29
    #: The command's type is unknown, the command or one of its fields needs a higher feature level, or its ``invalid``
    #: field holds a value that a gateway may not set.
    UNKNOWN_COMMAND = 30
    #: A flag, such as post-only or self-trade prevention, is unknown or does not apply to this command.
    INVALID_FLAGS = 31
    #: The batch has a wrong header, length or structure, or needs a higher feature level.  It has changed nothing.
    MALFORMED_BATCH = 32
    #: The expire time is missing or has passed, or is given for a time in force other than GTD.  For a CANCEL_ALL, the
    #: delay is invalid.
    INVALID_EXPIRE_TIME = 33
    #: An attribute, a condition or a futures term does not apply to this command, or a limit order by amount needs a
    #: higher feature level.
    TERMS_NOT_ALLOWED = 34
    #: The instrument does not accept this command in its current phase.
    NOT_IN_THIS_PHASE = 35
    #: The notional is outside the limits of the instrument or the account.  From machine level 6 on, the exchange also
    #: cancels or reduces an order with this reason if its fills would exceed the maximum notional.
    AMOUNT_OUT_OF_LIMITS = 36
    #: The other OCO leg is not an open order that can be paired with this order, or an amendment raises a leg's
    #: quantity.
    INVALID_PARTNER = 37
    #: The peg or its offset is invalid, or does not apply to this order.
    INVALID_PEG = 38
    #: The book lacks the price that the peg refers to, or the peg and its offset give no valid price.
    NO_PRICE_FOR_PEG = 39

    # unsolicited cancels
    #: The unfilled part of an immediate-or-cancel order was cancelled.  From machine level 11 on, an order that closes
    #: a position in a contract at once is treated as immediate-or-cancel if it lacks margin, or exceeds a limit on size
    #: or open orders.
    IOC_REMAINDER = 40
    #: The unfilled part of a market order was cancelled.
    MARKET_REMAINDER = 41
    #: The order was cancelled, because a reduction left no open quantity.
    REDUCED_TO_ZERO = 42
    #: A fill-or-kill order was cancelled, because it could not be filled completely.
    FOK_UNFILLED = 43
    #: Self-trade prevention cancelled or reduced the order.
    SELF_TRADE_PREVENTED = 44
    #: The order was cancelled, because its minimum quantity could not be filled.
    MIN_QUANTITY_UNFILLED = 45
    #: The remainder of a market order was cancelled, because it would trade beyond the collar or, in a contract, too
    #: far from the mark price.
    BEYOND_COLLAR = 46
    #: The order was valid only for an auction, or was a market order that waited for one.  The part that the auction
    #: did not fill was removed.
    AUCTION_REMAINDER = 47
    #: The order was cancelled, because its other OCO leg traded, triggered or ended, or a linked command was rejected.
    PARTNER_DONE = 48
    #: Not an error: marks a trade that took place in an auction.
    AUCTION = 49

    # instrument definitions
    #: An instrument with this symbol is already listed.
    DUPLICATE_INSTRUMENT = 50
    #: The instrument's symbol, decimals, tick size or lot size are invalid, or the definition's action is unknown.
    INVALID_INSTRUMENT = 51
    #: The exchange has used all its instrument numbers.
    TOO_MANY_INSTRUMENTS = 52
    #: The rule is unknown or cannot be set, or the value of a rule, fee rate or funding rate is invalid or conflicts
    #: with another setting.  For a calendar: it is unknown, in use or outdated, or the exchange has its maximum number
    #: of calendars.
    INVALID_RULE = 53
    #: The order was cancelled, because its instrument has reached its closing time, ``closes_at``.
    CLOSING_TIME = 54
    #: The instrument's closing time has passed, so it accepts no order, and no phase can begin.
    PAST_CLOSING_TIME = 55
    #: The instrument was delisted, or a change of its definition has given it a new number.
    INSTRUMENT_DELISTED = 57
    #: The instrument cannot be changed or delisted while it has open orders.  For a change of margin type or position
    #: mode, the account has open orders that the change would affect.
    ORDERS_ARE_OPEN = 58
    #: The tick size or lot size does not fit the assets' decimals, or a position, limit, rule or trade to be busted
    #: cannot be expressed in the new tick size and lot size.
    UNITS_DO_NOT_FIT = 59

    # accounts
    #: The account is blocked, and can only cancel and reduce.
    ACCOUNT_BLOCKED = 60
    #: The account has as many open orders as its limit allows.
    TOO_MANY_ORDERS = 61
    #: The account has reached its limit of new orders and amendments for this second.  Cancels and reductions do not
    #: count, except for a reduction by REPLACE below machine level 7.
    TOO_FAST = 62
    #: Together with the account's open orders, the order could take the position beyond the account's limit, or beyond
    #: the largest position that the contract allows.
    POSITION_OUT_OF_LIMITS = 63
    #: The limit is unknown or cannot be set, its value is out of range, or the account's own fee rate is not valid for
    #: the instrument.  Also, the insurance fund's exemption cannot be removed.
    INVALID_LIMIT = 64
    #: The account is not granted to this trader, or the gateway's session has an outdated epoch.
    ACCOUNT_NOT_GRANTED = 65
    #: The grant, or a revocation below machine level 3, would exceed the maximum number of account ranges.
    TOO_MANY_GRANTS = 66

    # another unsolicited cancel
    #: The order was cancelled, because it would trade beyond a price band, and no volatility auction starts instead.
    #: This can also happen to a resting order that is priced beyond the band.
    BEYOND_BAND = 67

    # balances
    #: The account lacks the funds for the order, transfer, withdrawal or bust.  An accepted order is cancelled or
    #: reduced with this reason if its account cannot pay for further fills or, in a contract, for their loss against
    #: the mark price.
    INSUFFICIENT_FUNDS = 68
    #: An order by amount finds no price on the other side of the book.  In a contract, a market order finds neither
    #: such a price nor a mark price.
    NO_LIQUIDITY = 69

    # assets
    #: No asset has this symbol or number.
    UNKNOWN_ASSET = 70
    #: An asset with this symbol already exists.
    DUPLICATE_ASSET = 71
    #: The asset has too many decimals, or an instrument's base and quote assets are the same.
    INVALID_ASSET = 72
    #: The exchange has its maximum number of assets.
    TOO_MANY_ASSETS = 73
    #: An instrument's base and quote assets cannot be changed.
    ASSETS_ARE_FIXED = 74

    # funding
    #: The amount of a deposit, transfer, withdrawal or change of isolated margin is 0, or has more decimals than the
    #: asset allows.  For a deposit, transfer or withdrawal, it may also be malformed, negative or too large.
    INVALID_AMOUNT = 75
    #: A transfer names the same account as sender and recipient.
    SAME_ACCOUNT = 76
    #: All accounts together would hold 10^38 or more of the asset's smallest unit.
    TOTAL_OUT_OF_LIMITS = 77
    #: The source is new, and the exchange has its maximum number of sources.
    TOO_MANY_SOURCES = 78
    #: The request's number is higher than the source's next number.
    NUMBER_SKIPPED = 79
    #: The source has used this number for another request.
    NUMBER_REUSED = 80
    #: The source used this number so long ago that the exchange has forgotten the outcome.
    DONE_BEFORE = 81
    #: The exchange has its maximum number of open withdrawals.
    TOO_MANY_WITHDRAWALS = 82
    #: The source has no open withdrawal with this number.
    UNKNOWN_WITHDRAWAL = 83
    #: The withdrawal was posted and cannot be voided, or was voided and cannot be posted.
    WITHDRAWAL_ENDED = 84

    # busts
    #: The reports in a bust do not describe a trade that can be reversed.
    INVALID_TRADE = 85
    #: The trade has already been busted.
    ALREADY_BUSTED = 86
    #: The exchange has busted as many trades as it can remember.
    TOO_MANY_BUSTS = 87
    #: One of the trade's orders ended while the leader was preparing the bust.  Send the bust again.
    ORDER_HAS_ENDED = 88

    # frozen accounts
    #: The account is frozen, so it cannot start a withdrawal, transfer money to another account, cover a bust or have
    #: spot orders.  In a contract it can only reduce.
    ACCOUNT_FROZEN = 89
    #: The exchange has its maximum number of frozen accounts.
    TOO_MANY_FREEZES = 90

    # conditions
    #: The command names an order by both its order id and its client id, but that order has a different client id.
    ORDER_IDS_DIFFER = 91
    #: The order does not have the status that the command requires.
    WRONG_ORDER_STATUS = 92
    #: The amendment may only lower the quantity, but leaves it unchanged.
    QUANTITY_UNCHANGED = 93
    #: The amendment may only lower the quantity, but raises it.
    QUANTITY_INCREASED = 94
    #: The market has already reached the stop price or activation price.  A spot order is rejected for this only if its
    #: conditions ask for that.
    STOP_PRICE_REACHED = 95
    #: The prices of the two OCO legs are not on the correct sides of each other and of the last price.
    INVALID_LEG_PRICES = 96
    #: The order that a linked command depends on is not open, or another funding of an all-or-nothing group was
    #: refused.
    NOT_ATTEMPTED = 97
    #: The account would have more open orders in the instrument than the command's conditions allow.
    MAX_ORDERS_REACHED = 98
    #: The account has as many open stop orders in the instrument as the command's conditions allow.  In a contract, the
    #: account has the maximum number of conditional orders.
    MAX_STOP_ORDERS_REACHED = 99
    #: The account has as many open OCO pairs in the instrument as the command's conditions allow.
    MAX_OCO_PAIRS_REACHED = 100

    # futures
    #: The order, or the lower leverage, needs more margin than is available.
    INSUFFICIENT_MARGIN = 101
    #: The amount exceeds what can be transferred out of the spot balance, the cross wallet or the isolated wallet.
    NOT_TRANSFERABLE = 102
    #: The order may only reduce a position, and not enough of the position is left; or the order ends with a position,
    #: and there is none.  The order was rejected, cancelled or reduced.
    NOTHING_TO_REDUCE = 103
    #: The position side is unknown or does not fit the account's position mode, or a reduce-only order would increase
    #: that side's position.  Also, the insurance fund's position mode cannot be changed.
    WRONG_POSITION_SIDE = 104
    #: The position and its orders would be larger than the leverage allows.
    BEYOND_BRACKET = 105
    #: No bracket of the contract allows this leverage.
    INVALID_LEVERAGE = 106
    #: The leverage cannot be lowered while an isolated position is open.
    LEVERAGE_OF_ISOLATED = 107
    #: The account has this margin type or position mode already.
    SETTING_UNCHANGED = 108
    #: The margin type or position mode cannot change while a position is open.
    POSITION_IS_OPEN = 109
    #: The account has no such open position with isolated margin.
    NOT_ISOLATED = 110
    #: A conditional order of this kind and side already closes the whole position.
    DUPLICATE_CLOSE = 111
    #: Contracts do not support this attribute, condition, rule or operation, or the command amends a conditional order,
    #: which can only be cancelled.
    NOT_FOR_CONTRACTS = 112
    #: The command is for futures, but its instrument is not a contract.
    NOT_A_CONTRACT = 113
    #: The contract's terms are invalid, or its asset or insurance fund differs from the other contracts'.
    INVALID_CONTRACT = 114
    #: The order was cancelled or expired, because its position or its wallet was liquidated.
    LIQUIDATED = 115
    #: The conditional order expired, because the position that it would reduce was closed.
    POSITION_CLOSED = 116
    #: The contract has no pinned mark price, so an order that could open a position is rejected or cancelled.  Also, an
    #: exemption from margin cannot end while the account has a position that no mark has valued.
    NO_MARK = 117

    # redemptions
    #: The asset is redeemed, so it cannot be moved, listed, traded or paid with.  The redemption cancels the orders in
    #: its markets with this reason.
    ASSET_RETIRED = 119
    #: The asset cannot be redeemed while a listed instrument is priced in it, or a redemption is being paid in it.
    ASSET_IN_USE = 120
    #: The asset cannot be redeemed while withdrawals of it are neither posted nor voided.
    WITHDRAWALS_ARE_OPEN = 121
    #: The asset is redeemed at another price, in another currency or by another payer.
    OTHER_TERMS = 122


#: A rejection with one of these reasons reports the amount needed and the amount available.
SHORTFALL_REASONS = frozenset({Reason.INSUFFICIENT_FUNDS, Reason.INSUFFICIENT_MARGIN, Reason.NOT_TRANSFERABLE})
#: The reasons that a gateway may put in a command's ``invalid`` field, besides ACCOUNT_NOT_GRANTED.  All replicas must
#: agree on this set, so reasons from later levels are not added.
GATEWAY_REASONS = frozenset(
    map(Reason, (*range(8), *range(10, 17), *range(20, 26), *range(30, 33), 40, 41, 42, 50, 51, 52))
)
