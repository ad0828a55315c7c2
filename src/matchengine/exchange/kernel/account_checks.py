"""Whether an order is within the limits of its account."""

from __future__ import annotations

from mypy_extensions import i64

from matchengine.exchange.kernel.books import Books


def fault_of_account(books: Books, side: i64, valued_at: i64, cum: i64, own: i64, is_new: bool) -> i64:
    """The first limit that the account would break with an order that is valued at a price, or 0.

    ``cum`` is the part of the command's quantity that has traded, and is in the position already.  ``own`` is what
    the order has open now.
    """
    ledger = books.ledger
    if ledger.is_on:
        books.reports.number()  # this books what came before in the batch
    slot = books.sequences.accounts.find(books.command.account)
    if slot == 0:
        return 0
    pair = ledger.positions.find(slot, side >> 1)
    reason: i64 = 0
    if pair != 0:
        c = books.command
        # Below level 3, the limit of the position holds for each order by itbooks.
        others = ledger.positions.open(pair, side) - int(own) if c.level > 2 else 0
        reason = ledger.positions.fault_of_order(pair, (side & 1) + 1, valued_at, c.quantity, cum, others)
    return reason if reason != 0 else ledger.limits.fault_of_command(slot, books.time, is_new)
