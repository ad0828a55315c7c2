"""Recognizes the binary formats that users give in place of a CSV file, and says what reads them."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from matchengine.errors import InputError
from matchengine.readers.files import StreamedFile
from matchengine.util.user_files import is_packed

#: The name of the format, and a version that is no character of a text.
_DBN: Final = tuple(b"DBN" + bytes([version]) for version in range(1, 9))
#: The name of the format, and the type of the first field of a page or of the footer.
_PARQUET: Final = b"PAR1\x15"


def is_dbn(head: bytes) -> bool:
    """Whether unpacked content begins as Databento's binary format."""
    return head.startswith(_DBN)


def check_not_binary(path: Path, head: bytes) -> None:
    """Raise InputError if unpacked content begins as DBN, as Parquet, or as another compressed file."""
    if is_packed(head):
        raise InputError(f"{path}: contains a file that is compressed again; unpack it, and name that file")
    if is_dbn(head):
        raise InputError(
            f"{path}: is in Databento's binary format DBN, which only Python's data.order_flow({str(path)!r}) reads"
        )
    if head.startswith(_PARQUET):
        raise InputError(
            f"{path}: is a Parquet file; convert it to CSV, as in import pyarrow.csv, pyarrow.parquet; "
            f"pyarrow.csv.write_csv(pyarrow.parquet.read_table({str(path)!r}), 'table.csv')"
        )


def check_file_not_binary(path: Path) -> None:
    """As :func:`check_not_binary`, for a file that has not been read, and that may not exist."""
    head = b""
    with suppress(InputError):
        if path.is_file():
            head = StreamedFile(path).head
    check_not_binary(path, head)
