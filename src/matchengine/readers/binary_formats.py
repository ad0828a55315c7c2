"""Recognizes the binary formats that users give in place of a CSV file, and says how to convert them."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from matchengine.errors import InputError
from matchengine.util.user_files import read_bytes

#: The name of the format, and a version that is no character of a text.
_DBN: Final = tuple(b"DBN" + bytes([version]) for version in range(1, 9))
_PARQUET: Final = b"PAR1"
#: A file that is refused in any case is not worth a long wait for better advice.
_MAX_INSPECTED_BYTES: Final = 256 * 1024 * 1024


def check_not_binary(path: Path, content: bytes) -> None:
    """Raise InputError if the unpacked ``content`` is DBN or Parquet."""
    if content.startswith(_DBN):
        raise InputError(
            f"{path}: is in Databento's binary format DBN; convert it to CSV with the package databento, as in "
            f"databento.DBNStore.from_file({str(path)!r}).to_csv('mbo.csv'), and read that with data.order_flow"
        )
    if content.startswith(_PARQUET) and content.endswith(_PARQUET):
        raise InputError(
            f"{path}: is a Parquet file; convert it to CSV, as in import pyarrow.csv, pyarrow.parquet; "
            f"pyarrow.csv.write_csv(pyarrow.parquet.read_table({str(path)!r}), 'table.csv')"
        )


def check_file_not_binary(path: Path) -> None:
    """As :func:`check_not_binary`, for a file that has not been read, and that may not exist."""
    content = b""
    with suppress(ValueError):
        if path.is_file():
            content = read_bytes(path, _MAX_INSPECTED_BYTES)
    check_not_binary(path, content)
