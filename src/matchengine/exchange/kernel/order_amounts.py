"""The amount of an order whose own price does not limit it: one without a price, or one to sell.

Rules of this file.  Unseen orders never count, or a rejection would tell where they are.
"""

from __future__ import annotations

from mypy_extensions import i64

from matchengine.exchange.kernel.books import Books
from matchengine.exchange.kernel.codes import MAX_AMOUNT, MAX_INT64, MAX_ORDER_AMOUNT
from matchengine.exchange.kernel.instrument_rules import max_of


def valuation_price(books: Books, side: i64, limit: i64, stop: i64, *, is_floating: bool) -> i64:
    """The price at which an order is held to the largest amounts, or 0; ``limit`` and ``stop`` are its own, or 0."""
    is_buy = side & 1 == 0
    if books.command.level < 6 or (is_buy and limit != 0):
        return limit
    if stop != 0:
        return max_of(limit, stop)
    if is_buy and is_floating:
        return MAX_INT64  # it would follow the book to any price
    best = books.levels.best_price(side ^ 1)
    # While orders are collected, the best bid may be far from any price that trades.
    if not books.rules.is_continuous(side >> 1) or (is_floating and best == 0):
        return max_of(limit, books.last_price[side >> 1])
    return max_of(limit, best)


def highest_price(books: Books, account: i64, instrument: i64, quantity: i64) -> i64:
    """The highest price at which a quantity is within the largest amounts of the instrument and of the account."""
    if books.command.level < 6:
        return MAX_INT64
    most = books.rules.get(instrument, MAX_AMOUNT)
    own = _max_order_amount(books, account, instrument) if books.ledger.limits.is_used else 0
    if own != 0 and (most == 0 or own < most):
        most = own
    return most // quantity if most != 0 else MAX_INT64


def _max_order_amount(books: Books, account: i64, instrument: i64) -> i64:
    slot = books.sequences.accounts.find(account)
    pair = books.ledger.positions.find(slot, instrument) if slot != 0 else 0
    return books.ledger.positions.limit(pair, MAX_ORDER_AMOUNT) if pair != 0 else 0
