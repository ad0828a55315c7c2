"""The redemption of each retired asset.  These records stay for ever, so they are kept packed, as in a snapshot."""

from array import array
from collections.abc import Iterator, Mapping
from struct import Struct
from typing import Final

from msgspec.structs import astuple

from matchengine.exchange.full_reports import pack_amount, unpack_amount
from matchengine.exchange.queries import Redemption

#: asset, currency, payer, holders, is_finished, and five amounts: price, units, units left, paid, pot
RECORD: Final = Struct("<IIII?16s16s16s16s16s")
_NUMBERS: Final = 5


class RedemptionTable(Mapping[int, Redemption]):
    """By asset number, the oldest first."""

    def __init__(self) -> None:
        self._records = bytearray()
        #: For each asset number, where its record ends; 0 without one.
        self._ends = array("I")

    def __contains__(self, asset: object) -> bool:
        return isinstance(asset, int) and 0 <= asset < len(self._ends) and self._ends[asset] > 0

    def __getitem__(self, asset: int) -> Redemption:
        if asset not in self:
            raise KeyError(asset)
        end = self._ends[asset]
        return unpack_record(bytes(self._records[end - RECORD.size : end]))

    def __setitem__(self, asset: int, redemption: Redemption) -> None:
        fields = astuple(redemption)
        record = RECORD.pack(*fields[:_NUMBERS], *map(pack_amount, fields[_NUMBERS:]))
        if asset in self:
            end = self._ends[asset]
            self._records[end - RECORD.size : end] = record
        else:
            self._records += record
            self._ends.extend([0] * (asset + 1 - len(self._ends)))
            self._ends[asset] = len(self._records)

    def __iter__(self) -> Iterator[int]:
        return (asset for asset, *_ in RECORD.iter_unpack(self.pack()))

    def __len__(self) -> int:
        return len(self._records) // RECORD.size

    def pack(self) -> bytes:
        """A copy of all records."""
        return bytes(self._records)


def unpack_record(record: bytes) -> Redemption:
    """The redemption in one record."""
    fields = RECORD.unpack(record)
    return Redemption(*fields[:_NUMBERS], *map(unpack_amount, fields[_NUMBERS:]))
