"""The metadata with which a file in Databento's binary format, DBN, begins."""

import io
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

from matchengine.errors import InputError
from matchengine.readers.files import Read

#: The name of the format, its version, and the size of the metadata behind them.
PRELUDE: Final = struct.Struct("<3sBI")
#: These differ in their metadata and in other schemas, but not in the records of ``mbo``.
_VERSIONS: Final = range(1, 4)
#: The million symbols of all options in the USA take less.
_MAX_METADATA_BYTES: Final = 2**30
#: The fields before the lists of symbols.
_FIXED_BYTES: Final = 100
_SYMBOL_BYTES_IN_VERSION_1: Final = 22
#: Later versions have the size of a symbol among those fields.
_SYMBOL_BYTES: Final = struct.Struct("<45xH")
_COUNT: Final = struct.Struct("<I")
#: The first and the last day on which a symbol has an id.
_DATES_BYTES: Final = 8


def split_metadata(path: Path, data: bytes, read: Read) -> tuple[bytes, bytes]:
    """The metadata with whose prelude ``data`` begins, and the rest of ``data``.  ``read`` gives what follows."""
    data += read(max(PRELUDE.size - len(data), 0))
    size = PRELUDE.size
    if len(data) >= size:
        _, version, length = PRELUDE.unpack_from(data)
        if version not in _VERSIONS:
            raise InputError(
                f"{path}: version {version} of DBN is not from {_VERSIONS[0]} to {_VERSIONS[-1]}; convert the file "
                f"with the package databento, as in databento.DBNStore.from_file({str(path)!r}).to_csv('mbo.csv')"
            )
        if not _FIXED_BYTES <= length <= _MAX_METADATA_BYTES:
            raise InputError(
                f"{path}: is damaged: the size {length} of its metadata is not from {_FIXED_BYTES} to "
                f"{_MAX_METADATA_BYTES}; download it again"
            )
        size += length
        data += read(max(size - len(data), 0))
    if len(data) < size:
        raise InputError(f"{path}: is truncated within its metadata; download it again")
    return data[:size], data[size:]


def symbols_in(metadata: bytes) -> dict[int, str]:
    """The symbols that were requested, by the ids that they stand for.  They only explain, so damage is no error."""
    _, version, _ = PRELUDE.unpack_from(metadata)
    (size,) = (_SYMBOL_BYTES_IN_VERSION_1,) if version == 1 else _SYMBOL_BYTES.unpack_from(metadata, PRELUDE.size)
    lists = io.BytesIO(metadata[PRELUDE.size + _FIXED_BYTES :])

    def count() -> int:
        return int(_COUNT.unpack(lists.read(_COUNT.size))[0])

    def text(skipped: int = 0) -> str:
        (padded,) = struct.unpack(f"{skipped}x{size}s", lists.read(skipped + size))
        return str(padded.partition(b"\0")[0], "ascii", "replace")

    symbols = {}
    with suppress(struct.error, ValueError):
        lists.read(count())  # the definition of the schema
        for _ in ("requested", "found in part", "not found"):
            lists.read(count() * size)
        for _ in range(count()):
            symbol = text()
            for _ in range(count()):
                if (number := text(_DATES_BYTES)).isdigit():
                    symbols[int(number)] = symbol
    return symbols
