"""Parser for ``peers.json``, which sets the members after a lost quorum, in HashiCorp Raft's two forms.

The newer form is an array of objects with ``id``, ``address`` and, for a server without a vote, ``"non_voter": true``.
The older form is an array of addresses of voters; the ids are equal to the addresses.
"""

from __future__ import annotations

import json
from typing import Any

import msgspec

from matchengine.replication.raft.membership_rules import check_configuration
from matchengine.replication.raft.types import Configuration, Server, Suffrage
from matchengine.util.user_files import decode_text


class _Peer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    id: str
    address: str
    non_voter: bool = False


def parse_peers(data: bytes) -> Configuration:
    """The configuration in a ``peers.json``; raises ValueError with the place and the rule.

    HashiCorp Raft ignores unknown and repeated keys.  They are refused here, because a misspelled ``non_voter`` would
    make the server a voter.
    """
    try:
        peers = msgspec.convert(json.loads(decode_text(data), object_pairs_hook=_object), list[_Peer | str])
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
