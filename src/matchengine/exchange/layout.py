"""The packed layout of commands and reports, version 1.

All numbers are little-endian.  A batch is one log entry's payload::

    batch   = u8 version | u8 kind | u16 reserved (0) | u32 count | body
    kind 1  : body = count command records (orders)
    kind 2  : body = one instrument definition (count = 1)
    kind 3  : body = count command records of an operator: SET_RULE and SET_LIMIT from level 2 on, CANCEL_ALL from
              level 3 on, and the operator's futures commands while a contract is listed; the answer is of kind 1
    kind 4  : body = count command records (orders), then the client order ids that are texts, as
              :mod:`matchengine.exchange.client_ids` defines; from level 2 on; the answer is of kind 1
    kind 5  : body = u8 1 to grant accounts to a trader, 0 to revoke them | u8 length | the trader's name
              | count ranges of u32 first and u32 last account; from level 2 on; the answer is of kind 1
    kind 6  : body = count changes of gateways' sessions, from level 4 on; the answer is of kind 6
    kind 7  : body = count command records (orders) | u32 changes | (u16 first record | u16 records | change)*
              | texts as in kind 4; from level 4 on; the answer is of kind 1
    kind 8  : body = count times (u16 records | u8 length | a trader's name) | a whole batch of kind 1, 4 or 7, whose
              records a gateway sends for these traders, in this order; from level 7 on; the answer is of kind 1
    kinds 9 to 12: an asset, the assets of an instrument, count requests of funding, and a bust, as
              :mod:`matchengine.exchange.money_codec` defines; from level 7 on; the answer is of the same kind
    kind 13 : a change of a calendar, as in :mod:`matchengine.exchange.calendars`; from level 7 on; the answer is
              of kind 1
    kind 14 : no body (count = 0): a clock repair, which sets exchange time back to the entry's timestamp; from level 7
              on; the answer is of kind 1
    kind 15 : an account is frozen or unfrozen, as in :mod:`matchengine.exchange.money_codec`; from level 8 on; the
              answer is of the same kind
    kind 16 : a contract, as in :mod:`matchengine.exchange.futures.contracts`; from level 10 on; the answer is of
              the same kind, and has the record of a kind-2 answer
    kind 17 : as kind 11, but all of the requests are executed or none; from level 12 on
    kind 18 : a new instrument with its assets, as in :mod:`matchengine.exchange.spot_listing`; from level 12 on;
              with its rules from level 15 on; the answer is of the same kind, and has the record of a kind-2 answer
    kinds 19 and 20: a redemption and one of its payouts, as in :mod:`matchengine.exchange.money_codec`; from level 15
              on; the answer is of the same kind
    change  = u8 action | u8 length | the session's name | session
    session = u64 epoch | u64 next in | u64 next out | u64 answered | u64 reported, as in
              :class:`matchengine.exchange.gateway_sessions.GatewaySession`; from level 7 on, u64 began and u64
              cluster follow if 128 is added to the action

    answer  = u8 version | u8 kind | u16 reserved (0) | u32 count | i64 exchange time (ns) | body

The body of a kind-1 answer is ``count`` reports, in the order of execution; ``command`` is the command's position
within the batch, from 0.  The body of a kind-2 answer is one :data:`INSTRUMENT_ANSWER`.  The body of a kind-6 answer
has the resulting session for each change.  A batch with a wrong header or length is answered as kind 1 with one report:
REJECTED, MALFORMED_BATCH.

A leader must not propose a version above :data:`VERSION`; a replica that finds one stops (:class:`NewerLayoutError`).
"""

from struct import Struct
from typing import Final

VERSION: Final = 1

KIND_ORDERS: Final = 1
KIND_INSTRUMENT: Final = 2
KIND_RULES: Final = 3
KIND_TEXT_ORDERS: Final = 4
KIND_GRANTS: Final = 5
KIND_SESSIONS: Final = 6
KIND_SESSION_ORDERS: Final = 7
KIND_TRADERS: Final = 8
KIND_ASSET: Final = 9
KIND_INSTRUMENT_ASSETS: Final = 10
KIND_FUNDING: Final = 11
KIND_BUST: Final = 12
KIND_CALENDAR: Final = 13
KIND_TIME: Final = 14
KIND_FREEZE: Final = 15
KIND_CONTRACT: Final = 16
KIND_FUNDING_GROUP: Final = 17
KIND_SPOT_LISTING: Final = 18
KIND_REDEMPTION: Final = 19
KIND_PAYOUT: Final = 20
MONEY_KINDS: Final = (
    KIND_ASSET,
    KIND_INSTRUMENT_ASSETS,
    KIND_FUNDING,
    KIND_BUST,
    KIND_FREEZE,
    KIND_FUNDING_GROUP,
    KIND_REDEMPTION,
    KIND_PAYOUT,
)

#: version, kind, reserved, count
BATCH_HEADER: Final = Struct("<BBHI")
#: version, kind, reserved, count, exchange time
ANSWER_HEADER: Final = Struct("<BBHIq")

#: type, side, ord_type | time_in_force << 4, flags, instrument, account, invalid,
#: cl_ord_id, orig_cl_ord_id, price, quantity
#:
#: ``cl_ord_id`` is the id of a NEW order.  CANCEL, REDUCE and REPLACE have the id of their target in
#: ``orig_cl_ord_id``; a REPLACE with a non-zero ``cl_ord_id`` gives the order that id.  The ``quantity`` of a REDUCE is
#: what to take off.  ``invalid`` is 0, or the :class:`~matchengine.exchange.types.Reason` for a fault that was found
#: before matching, such as a malformed price or an account that is not granted.  The engine rejects the command with
#: that reason, so that the rejection is part of the replicated history as well.  A reason that gateways may not give
#: becomes UNKNOWN_COMMAND.  A SET_RULE has the :class:`~matchengine.exchange.types.Rule` as its side, and the rule's
#: value as its price.
COMMAND: Final = Struct("<BBBBIIIQQqq")
#: exec_type, ord_status, side, reason, command, instrument, account,
#: order_id, cl_ord_id, orig_cl_ord_id, trade_id, price, last_px, last_qty, leaves_qty, cum_qty
#:
#: A trade makes two reports with the same ``trade_id``: first the taker's, then the maker's.  In an auction, the
#: buyer's report comes first.
REPORT: Final = Struct("<BBBBIIIQQQQqqqqq")

#: type (TERMS), trail, peg, (flags), peg offset,
#: stop price, display quantity, minimum quantity, expire time (ns), partner
#:
#: From level 1 on, this record can precede a NEW and carries the order's optional attributes.  It takes a command's
#: slot, but does not count in the positions of commands.  From level 2 on, ``partner`` is the ``cl_ord_id`` of the
#: other OCO leg.  Before a CANCEL_ALL, the expire time is the delay of the cancel.  ``trail`` is 0, or the unit of a
#: trailing distance that replaces the stop price (:class:`~matchengine.exchange.types.Trail`).  ``peg`` is 0, or the
#: order's reference price (:class:`~matchengine.exchange.types.Peg`); the peg offset is in ticks.  From level 7 on, a
#: record with only a stop price can precede a REPLACE.
TERMS: Final = Struct("<BBBxiqqqqQ")
#: The offset of the byte that :data:`TERMS` skips.  From level 7 on, it holds the
#: :class:`~matchengine.exchange.types.AttributeFlag` bits.
TERMS_FLAGS_AT: Final = 3

#: type (TERMS), CONDITIONS_MARK, flags (:class:`~matchengine.exchange.types.ConditionFlag`),
#: order_id, the cl_ord_id of the order that a NEW cancels first, the price of the other OCO leg,
#: and from level 9 on the maximums of open orders, of stop orders and of OCO pairs
#:
#: From level 8 on, this record can precede a command, after its attributes, and carries preconditions for executing it.
#: Levels 2 to 7 read it as attributes with an unknown ``trail``, and reject the command.
CONDITION_RECORD: Final = Struct("<BBxxIQQqIII4x")
CONDITIONS_MARK: Final = ord("C")

#: type (TERMS), FUTURES_MARK, flags (:class:`~matchengine.exchange.types.FuturesFlag`), position side
#:
#: From level 10 on, this record can precede a command, between its attributes and its conditions.  Only the clearing
#: house understands it.  The books read it as attributes with an unknown ``trail``, and reject the command.
FUTURES_RECORD: Final = Struct("<BBHB43x")
FUTURES_MARK: Final = ord("F")

#: action, side, reserved, instrument, order_id, price, quantity, trade_id
#:
#: One change of a book.  For ADDED and DELETED, ``quantity`` is the order's displayed quantity; an added order joins
#: the back of its price's queue.  For REDUCED and TRADED, it is the quantity removed, and the order leaves the book
#: when none is left.  ``side`` is the side of the resting order, and always BUY for CROSSED.  CROSSED and UNSEEN
#: report trades that name no order, and do not change the displayed book.
BOOK_UPDATE: Final = Struct("<BBHIqqqq")

#: trade_id, price, quantity, index, exchange time (ns), the taker's side (0 in an auction)
#:
#: A public trade, as the trade feed publishes it.  It identifies no order and no account.
TRADE: Final = Struct("<QqqQqB7x")

#: The size limit of a batch.  It leaves room for the session envelope in a log entry of 60 KiB.
MAX_BATCH_BYTES: Final = 60 * 1024 - 64
MAX_COMMANDS: Final = (MAX_BATCH_BYTES - BATCH_HEADER.size) // COMMAND.size

#: price decimals, quantity decimals, symbol length, listing action (reserved below level 3), tick size, lot size.  The
#: sizes are in units of 10^-decimals.  The symbol (ASCII) follows.
INSTRUMENT: Final = Struct("<BBBBqq")
MAX_SYMBOL_BYTES: Final = 32
MAX_DECIMALS: Final = 18

#: Instruments are numbered from 1 up to this at the newest level.
MAX_INSTRUMENTS: Final = 1_048_576

#: The highest asset number at the newest level.
MAX_ASSETS: Final = 1_048_576

#: Maximum number of accounts.  From level 1 on, an order from a new account is rejected once this many exist.
MAX_ACCOUNTS: Final = 1_048_576

#: Body of the answer to a KIND_INSTRUMENT batch: instrument number (from 1; 0 = rejected), reason.
INSTRUMENT_ANSWER: Final = Struct("<II")


class NewerLayoutError(Exception):
    """A batch has a layout version above :data:`VERSION`; executing it by older rules would make replicas differ."""


#: The expected header and record count of a KIND_ORDERS batch with 1 to 16 records, by the batch's size in bytes.
_FEW_ORDERS: Final = {
    BATCH_HEADER.size + count * COMMAND.size: (BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, count), count)
    for count in range(1, 17)
}


def few_orders(batch: bytes) -> int:
    """The number of records in a well-formed KIND_ORDERS batch that has 1 to 16 of them; 0 for any other bytes."""
    found = _FEW_ORDERS.get(len(batch))
    return found[1] if found and batch.startswith(found[0]) else 0
