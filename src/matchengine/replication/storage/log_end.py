"""The record of the newest durable entry, in a file beside the log.

A torn write at a crash leaves a log that is shorter but valid.  A log that has lost acknowledged entries at its end
looks the same, so this record is needed to tell the two apart.  The record is a lower bound: it names an entry only
after that entry is durable, and it is moved back and synced before entries are truncated.  After any crash the log
or a snapshot reaches at least the recorded entry; if neither does, entries have been lost.

The record is written after every sync of the log, but is itself synced only occasionally.  So it survives a crash of
the process, while a power loss may leave an older record.  It holds an index and a term, which identify an entry and
all entries before it (Raft's Log Matching Property).

The file has two slots that are written alternately, so that a torn write leaves one intact.  The slot with the greater
index is the newer one, because both are written and synced whenever the index decreases.
"""

import logging
import struct
from pathlib import Path
from typing import Final

from google_crc32c import extend

from matchengine.errors import CorruptionError
from matchengine.replication.contracts.storage import REJOIN
from matchengine.replication.raft.types import Index, Term
from matchengine.replication.storage.files import FileSystem, read_file, replace_file, write_all
from matchengine.replication.storage.losses import find_loss

FORMAT_VERSION = 1
_MAGIC: Final = b"MELOGEND"
_RECORD: Final = struct.Struct("<8sIQQ")  # magic, format version, index, term; then a CRC32C
_CHECKSUM: Final = struct.Struct("<I")
_RECORD_BYTES: Final = _RECORD.size + _CHECKSUM.size
#: A slot is as large as a sector of current disks, so that no write touches both slots.
_SLOT_BYTES: Final = 4096
_FILE_BYTES: Final = 2 * _SLOT_BYTES
#: The file is synced after at most this many updates, which limits how stale the record can be after a power loss.
SYNC_EVERY = 1024

_logger = logging.getLogger(__name__)


class LogEnd:
    """The record in the file ``path``: index and term of the newest entry known to be durable, 0 for none.

    ``term`` is 0 if the entry was not in the log when it was recorded, as after a reset.  The methods raise
    ``OSError``; callers guard them with the fuse.
    """

    def __init__(self, fs: FileSystem, path: Path) -> None:
        self._fs = fs
        self.path = path
        self.index: Index = 0
        self.term: Term = 0
        self._handle: int | None = None
        #: Whether load() or settle() has run.  If neither has, settle() replaces any existing file, because it may be
        #: stale: after an interrupted upgrade, an older version may have changed the log without updating the record.
        self._exists = False
        self._slot = 0
        self._unsynced = 0

    def load(self) -> None:
        """Read the record; one damaged slot is tolerated.

        Raises CorruptionError if the file is missing, has the wrong size or an unknown version, or has no intact slot.
        """
        if not self._fs.exists(self.path):
            raise CorruptionError(f"{self.path}: the record of the log's end is gone; {REJOIN}")
        data = read_file(self._fs, self.path, _FILE_BYTES + 1)
        if len(data) != _FILE_BYTES:
            raise CorruptionError(f"{self.path}: the file does not have {_FILE_BYTES} bytes; {REJOIN}")
        slots = [slot for start in (0, _SLOT_BYTES) if (slot := self._decode(data, start)) is not None]
        if not slots:
            raise CorruptionError(f"{self.path}, offset 0: the record of the log's end is damaged; {REJOIN}")
        if len(slots) == 1:
            text = "%(path)s: one of the two copies of the record is damaged; using the other"
            _logger.warning(text, {"path": self.path})
        self.index, self.term = max(slots)
        self._exists = True

    def settle(self, index: Index, term: Term) -> None:
        """Set the end of the log to ``index``, which may be lower than before; durable on return."""
        record = _encode(index, term)
        if not self._exists:
            self._replace(record)
            self._exists = True
        else:
            self._write_both(record)
        self._unsynced = 0
        self.index, self.term = index, term

    def _replace(self, record: bytes) -> None:
        replace_file(self._fs, self.path, record.ljust(_SLOT_BYTES, b"\0") * 2)

    def _write_both(self, record: bytes) -> None:
        """Write both slots even if they are unchanged: after a failed sync, syncing alone may have no effect."""
        handle = self._opened()
        for start in (0, _SLOT_BYTES):
            write_all(self._fs, handle, record, start)
        self._fs.fdatasync(handle)

    def note(self, index: Index, term: Term) -> None:
        """Record that the log is durable up to ``index``, which is greater than before."""
        self._slot = _SLOT_BYTES - self._slot
        write_all(self._fs, self._opened(), _encode(index, term), self._slot)
        self.index, self.term = index, term
        self._unsynced += 1
        if self._unsynced >= SYNC_EVERY:
            self.sync()

    def sync(self) -> None:
        """Make the record durable if it has changed."""
        if self._handle is not None and self._unsynced:
            self._fs.fdatasync(self._handle)
            self._unsynced = 0

    def losses(self) -> list[str]:
        """See :func:`find_loss`.  Another thread may call :meth:`note` meanwhile."""
        return find_loss(self._fs, self.path, self._is_intact, self._handle)

    def repair(self) -> None:
        """Write the file again if it is lost; durable on return."""
        if self.losses():
            self._replace(_encode(self.index, self.term))
            # The old handle stays until there is a new one, so that a second loss cannot make the next write fail.
            handle = self._fs.open(self.path, writable=True)
            self.close()
            self._handle = handle

    def _is_intact(self, handle: int) -> bool:
        # Before the read, so that the file can only be ahead.
        record = (self.index, self.term)
        data = self._fs.pread(handle, _FILE_BYTES + 1, 0)
        if len(data) != _FILE_BYTES:
            return False
        try:
            slots = [self._decode(data, start) for start in (0, _SLOT_BYTES)]
        except CorruptionError:
            return False
        return any(slot is not None and slot >= record for slot in slots)

    def close(self) -> None:
        """Release the file."""
        if self._handle is not None:
            self._fs.close(self._handle)
            self._handle = None

    def _opened(self) -> int:
        if self._handle is None:
            self._handle = self._fs.open(self.path, writable=True)
        return self._handle

    def _decode(self, data: bytes, start: int) -> tuple[Index, Term] | None:
        """Index and term of a slot, None if it is damaged; raises CorruptionError for an unknown format version."""
        record = data[start : start + _RECORD_BYTES]
        magic, version, index, term = _RECORD.unpack_from(record)
        if magic != _MAGIC or record[_RECORD.size :] != _CHECKSUM.pack(extend(0, record[: _RECORD.size])):
            return None
        if version != FORMAT_VERSION:
            raise CorruptionError(
                f"{self.path}, offset {start}: the record has format version {version}, "
                f"this version reads {FORMAT_VERSION}; use the version that wrote it"
            )
        return index, term


def _encode(index: Index, term: Term) -> bytes:
    checked = _RECORD.pack(_MAGIC, FORMAT_VERSION, index, term)
    return checked + _CHECKSUM.pack(extend(0, checked))
