"""Loads the parts of an exchange's snapshot, and checks that they fit together."""

from collections.abc import Generator
from functools import partial
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.books import Books
from matchengine.exchange.futures import snapshot as futures_snapshot
from matchengine.exchange.futures.state import State
from matchengine.exchange.grants import Grants
from matchengine.exchange.snapshot import ExchangeSnapshotReader
from matchengine.exchange.treasury import Treasury
from matchengine.exchange.types import Limit, Phase, Rule

#: Accounts that are checked per step while a snapshot is loaded.
_ACCOUNTS_AT_ONCE: Final = 8192


def load_snapshot(
    books: Books, reader: ExchangeSnapshotReader
) -> Generator[None, None, tuple[Grants, Treasury, State]]:
    """Load a snapshot into new books, in steps, and return the state kept outside them; ValueError if invalid."""
    yield from books.load_accounts(reader)
    grants = reader.grants()
    reader.read_calendars(lambda number: books.rule(number, Rule.PHASE) != Phase.DELISTED)
    treasury = Treasury()
    reader.read_treasury(partial(treasury.load, reader.level))
    yield from books.load_orders(reader)
    futures = State()
    futures.has_fixed_marks = reader.level >= levels.FIXED_MARKS
    loader = futures_snapshot.Loader(futures, reader.take, books)
    if reader.level >= levels.FUTURES:
        yield from loader.load(reader.table, treasury.assets)
    if reader.level >= levels.FAIR_CONTRACTS:
        yield from loader.load_timers()
    if reader.level >= levels.PROFIT_TOTALS:
        yield from loader.load_unearned()
    reader.finish()
    for place, (account, count) in enumerate(reader.order_counts.items(), 1):
        if books.limit(account, Limit.ORDERS) != count:
            raise ValueError(f"snapshot: account {account} does not have {count} open orders")
        if not place % _ACCOUNTS_AT_ONCE:
            yield
    _load_listings(books, reader, treasury)
    yield from treasury.verify(reader.table, books, futures.money())
    return grants, treasury, futures


def _load_listings(books: Books, reader: ExchangeSnapshotReader, treasury: Treasury) -> None:
    """Note which instruments are listed, and check the others."""
    for instrument in reader.table.all():
        is_delisted = books.rule(instrument.number, Rule.PHASE) == Phase.DELISTED
        if is_delisted and (books.rule(instrument.number, Rule.DUE) or books.rule(instrument.number, Rule.DAY_END)):
            raise ValueError(f"snapshot: instrument {instrument.number} is delisted, but a phase of it is due")
        if not is_delisted and reader.table.find(instrument.symbol) is not instrument:
            raise ValueError(f"snapshot: instrument {instrument.number} has the symbol of a later one")
        if is_delisted and books.has_orders(instrument.number):
            raise ValueError(f"snapshot: instrument {instrument.number} is delisted and has orders")
        named = books.assets(instrument.number)
        if is_delisted:
            reader.table.delist(instrument.number)
            treasury.assets.add_past_market(instrument.number, named)
        elif named:
            treasury.assets.add_market(instrument.number, named)
