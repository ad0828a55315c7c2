"""Term and vote in one checksummed file, which is replaced atomically.

Raft needs both to survive a crash: a node that forgot its vote could vote twice in one term.  While the
node has a debt (``raft/debt.py``), the record holds that too, in a format that versions without debts refuse.
"""

import struct
from pathlib import Path

from google_crc32c import extend

from matchengine.errors import CorruptionError
from matchengine.replication.contracts.storage import REJOIN
from matchengine.replication.raft.types import NO_DEBT, HardState, Position
from matchengine.replication.storage.files import FileSystem, Fuse, read_file, replace_file

FORMAT_VERSION = 1
_VERSION_WITH_DEBT = 2
_MAGIC = b"MESTABLE"
_RECORD = struct.Struct("<8sIQH")  # magic, format version, term, bytes of the vote; then the vote and a CRC32C
_DEBT = struct.Struct("<QQ")  # term and index; after the vote
_CHECKSUM = struct.Struct("<I")
_LONGEST = _RECORD.size + 0xFFFF + _DEBT.size + _CHECKSUM.size
_GONE = f"without it the node could vote twice: {REJOIN}"
_REMEDY = f"do not delete it, the node could vote twice: {REJOIN}"


class StableFile:
    """Term and vote in the file ``path``.

    With ``must_exist``, a missing file is reported as data loss; otherwise it means that the node is new.
    """

    def __init__(self, fs: FileSystem, path: Path, fuse: Fuse, *, must_exist: bool = False) -> None:
        self._fs = fs
        self._path = path
        self._fuse = fuse
        self._must_exist = must_exist

    def begin(self) -> None:
        """Create the first record if there is none; from then on the file must exist."""
        with self._fuse.guard(f"writing {self._path}"):
            if not self._fs.exists(self._path):
                replace_file(self._fs, self._path, encode(HardState()))
            self._must_exist = True

    def load(self) -> HardState:
        """The last saved state, ``HardState()`` if there was none; CorruptionError if the record is damaged or lost."""
        with self._fuse.guard(f"reading {self._path}"):
            if not self._fs.exists(self._path):
                if self._must_exist:
                    raise CorruptionError(f"{self._path}: the record of term and vote is gone; {_GONE}")
                return HardState()
            return self._decode(read_file(self._fs, self._path, _LONGEST + 1))

    def save(self, state: HardState) -> None:
        """Replace the record: durable on return, all or nothing."""
        with self._fuse.guard(f"writing {self._path}"):
            replace_file(self._fs, self._path, encode(state))

    def _decode(self, data: bytes) -> HardState:
        checked, checksum = data[: -_CHECKSUM.size], data[-_CHECKSUM.size :]
        if len(checked) < _RECORD.size or checksum != _CHECKSUM.pack(extend(0, checked)):
            raise CorruptionError(f"{self._path}, offset 0: the record of term and vote is damaged; {_REMEDY}")
        magic, version, term, vote_bytes = _RECORD.unpack_from(checked)
        vote_end = _RECORD.size + vote_bytes
        has_debt = version == _VERSION_WITH_DEBT
        if magic != _MAGIC or len(checked) != vote_end + (_DEBT.size if has_debt else 0):
            raise CorruptionError(f"{self._path}, offset 0: not a record of term and vote; {_REMEDY}")
        if version not in (FORMAT_VERSION, _VERSION_WITH_DEBT):
            raise CorruptionError(
                f"{self._path}, offset 0: the record has format version {version}, "
                f"this version reads {FORMAT_VERSION} to {_VERSION_WITH_DEBT}; {_REMEDY}"
            )
        vote = checked[_RECORD.size : vote_end].decode("utf-8", "surrogateescape")
        debt = Position(*_DEBT.unpack_from(checked, vote_end)) if has_debt else NO_DEBT
        return HardState(term, vote, debt)


def encode(state: HardState) -> bytes:
    """The content of the file."""
    vote = state.voted_for.encode("utf-8", "surrogateescape")
    if state.debt == NO_DEBT:
        checked = _RECORD.pack(_MAGIC, FORMAT_VERSION, state.term, len(vote)) + vote
    else:
        checked = _RECORD.pack(_MAGIC, _VERSION_WITH_DEBT, state.term, len(vote)) + vote + _DEBT.pack(*state.debt)
    return checked + _CHECKSUM.pack(extend(0, checked))
