"""The columns of packed movements."""

# ruff: noqa: SLF001 - the functions in COLUMNS are parts of their class

from collections.abc import Callable, Mapping
from typing import ClassVar

from matchengine.exchange.movements import MOVEMENT_ROW
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.decoder import formats
from matchengine.venue.decoder.cells import Cells, Texts
from matchengine.venue.decoder.rows import EVERY_ROW, Mask, PackedRows, fields_of, fixed_starts
from matchengine.venue.decoder.words import word_of
from matchengine.venue.typed_movements import FindSymbol
from matchengine.venue.typed_records import Assets


class MovementRows(PackedRows):
    """Packed movements, with the symbols and the ``assets`` that they name."""

    FIELDS = fields_of(
        MOVEMENT_ROW.format,
        "account asset instrument other_account sequence index time order_id trade_id number amount balance reserved "
        "kind has_other_account source_size source",
    )

    def __init__(self, records: bytes, symbol: FindSymbol, assets: Assets) -> None:
        super().__init__(records, fixed_starts(records, MOVEMENT_ROW))
        self._symbol = symbol
        self._assets = assets

    def _money(self, name: str, where: Mask = EVERY_ROW) -> Texts:
        return self.decimals(name, "asset", lambda number: formats.money(self._assets[number]), where)

    COLUMNS: ClassVar[Mapping[str, Callable[[MovementRows], Cells]]] = {
        "time": lambda rows: rows.ids("time"),
        "log_index": lambda rows: rows.ids("index"),
        "sequence": lambda rows: rows.ids("sequence"),
        "account": lambda rows: rows.numbers("account", "I"),
        "asset": lambda rows: rows.words("asset", lambda number: rows._assets[number].symbol),
        "kind": lambda rows: rows.words("kind", word_of(pb.ChangeKind)),
        "amount": lambda rows: rows._money("amount"),
        "balance": lambda rows: rows._money("balance"),
        "reserved": lambda rows: rows._money("reserved", rows.nonzero("reserved")),
        "symbol": lambda rows: rows.words("instrument", rows._symbol),
        "order_id": lambda rows: rows.ids("order_id"),
        "trade_id": lambda rows: rows.ids("trade_id"),
        "other_account": lambda rows: rows.numbers("other_account", "I", rows.nonzero("has_other_account")),
        "source": lambda rows: rows.strings("source", "source_size"),
        "number": lambda rows: rows.ids("number"),
    }
