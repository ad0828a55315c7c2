"""``peers.json``, with which an operator forces a new configuration on a node after a lost quorum.

Both of HashiCorp Raft's formats are accepted.  The newer one is an array of objects with ``id``, ``address`` and, for a
non-voter, ``"non_voter": true``.  The older one is an array of voter addresses; each address is also the server's id.
"""

import json
from pathlib import Path
from typing import Any, Final

import msgspec

from matchengine.errors import RecoveryError
from matchengine.replication.raft.membership_rules import check_configuration
from matchengine.replication.raft.types import Configuration, Server, Suffrage
from matchengine.replication.storage.files import FileSystem, Fuse, publish, read_file
from matchengine.util.decoded_types import prepared
from matchengine.util.user_files import decode_text

_LIMIT: Final = 1024 * 1024


class PeersFile:
    """``peers.json`` in a data directory.  Only an operator creates it."""

    def __init__(self, fs: FileSystem, path: Path, fuse: Fuse) -> None:
        self._fs = fs
        self._fuse = fuse
        self.path = path

    def read(self) -> Configuration | None:
        """The configuration in the file, or None without a file; raises RecoveryError for an invalid one."""
        with self._fuse.guard(f"reading {self.path}"):
            if not self._fs.exists(self.path):
                return None
            data = read_file(self._fs, self.path, _LIMIT + 1)
        if len(data) > _LIMIT:
            raise self.refusal(f"longer than {_LIMIT} bytes")
        try:
            return parse_peers(data)
        except ValueError as error:
            raise self.refusal(str(error)) from error

    def retire(self) -> None:
        """Rename the file so that it is not applied again; durable on return."""
        with self._fuse.guard(f"renaming {self.path}"):
            publish(self._fs, self.path, self.applied_path)

    @property
    def applied_path(self) -> Path:
        """The name of the file after it has been applied."""
        return self.path.with_name(f"{self.path.name}.applied")

    def refusal(self, why: str) -> RecoveryError:
        """The error for a configuration that cannot be applied."""
        return RecoveryError(
            f"{self.path}: {why}; nothing was changed: correct the file, or remove it to start without it"
        )


# --- peers json ----------------------------------------------------------------------------


class _Peer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    id: str
    address: str
    non_voter: bool = False


def parse_peers(data: bytes) -> Configuration:
    """Parse the content of a ``peers.json``; raises ValueError, which says what is wrong and where.

    HashiCorp Raft tolerates unknown and repeated keys.  They are refused here, because a misspelled ``non_voter`` would
    make the server a voter.
    """
    try:
        document = json.loads(decode_text(data), object_pairs_hook=_object)
        peers = msgspec.convert(document, prepared(list[_Peer | str]))
    except RecursionError:
        raise ValueError("nested too deeply") from None
    forms = {type(peer) for peer in peers}
    if len(forms) > 1:
        raise ValueError("objects and plain addresses are mixed; use one form for all members")
    configuration = Configuration(tuple(map(_server, peers)))
    check_configuration(configuration)
    return configuration


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) != len(pairs):
        keys = [key for key, _ in pairs]
        twice = next(key for key in keys if keys.count(key) > 1)
        raise ValueError(f"an object has the key {twice!r} twice")
    return found


def _server(peer: _Peer | str) -> Server:
    if isinstance(peer, str):
        return Server(peer, peer)
    return Server(peer.id, peer.address, Suffrage.NONVOTER if peer.non_voter else Suffrage.VOTER)
