"""Bugs in what the operator of the exchange does: grants of accounts, and instruments that are changed or delisted."""

from planting import F, Planted, edited, steady

from matchengine.exchange.grants import Grants
from matchengine.exchange.instruments import ratios
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.venue.feeds.feeds import has_ended

#: The exchange has all that it can do from the first seconds on.

MARKET = (
    # --- grants ---
    Planted("only the first account of a range is revoked", "", "granted accounts",
            edited(Grants.execute, {
                "_joined(_others(before) + named)":
                "_joined(_others(before) + [(first, first) for first, _ in named])"}),
            (F.KILL,), habits=steady, seed=13),
    Planted("traders may not act for the last account of a grant", "", "granted accounts",
            edited(Grants.covers, {"last <= ranges[at - 1][1]": "last < ranges[at - 1][1]"}),
            (F.KILL,), habits=steady, seed=1),
    Planted("a batch is refused by its first account", "", "granted accounts",
            edited(Grants._screened_records, {
                "not self.covers(trader, account, account)}":
                "not self.covers(trader, account, account)} & {int.from_bytes(batch[start + 8 :][:4], 'little')}"}),
            (F.KILL,), habits=steady),
    # --- instruments ---
    Planted("an instrument is delisted with its orders", "", "listed instruments",
            edited(MatchingEngine._relist, {"self._books.has_orders(listed.number)": "False"}),
            (F.KILL,), habits=steady, seed=11),
    Planted("positions keep their numbers when the lot changes", "", "listed instruments",
            edited(ratios, {"Unit.LOTS: lot": "Unit.LOTS: (1, 1)"}), (F.KILL,), habits=steady, seed=13),
    Planted("the sequence begins anew when a symbol is listed again", "", "feeds",
            edited(MatchingEngine._define, {"0 if before is None else before.number": "0"}),
            (F.KILL,), habits=steady, seed=9),
    Planted("subscribers leave a delisted instrument before its end", "", "feeds",
            edited(has_ended, {" and sequence >= engine.book_sequence(instrument)": ""}),
            (F.KILL,), habits=steady, seed=25),
)  # fmt: skip
