"""The node's side of the gate that keeps requests of peers from Raft (``gate.go``), for the rules about lost disks."""

from collections.abc import Callable
from typing import Final

import msgspec

from matchengine.replication.backends.hashicorp.bridge_frames import U64, FrameKind, decode_json, frame
from matchengine.replication.contracts.backend import Listener
from matchengine.replication.raft.types import UNKNOWN_DEBT, Position, Server, Term

GATE_FRAMES: Final = frozenset({FrameKind.DEBT, FrameKind.CALLED, FrameKind.CONTRADICTED, FrameKind.VET})


class _Debt(msgspec.Struct, frozen=True):
    term: int
    index: int


class _Vetting(msgspec.Struct, frozen=True):
    number: int
    leader: Server


class BridgeGate:
    """Tells ``listener`` what the gate reports, and answers with ``send(frame)``."""

    def __init__(self, listener: Listener, send: Callable[[bytes], None]) -> None:
        self._listener = listener
        self._send = send
        #: As the Raft process has last reported it, which it does only after the debt is on disk.
        self.debt = UNKNOWN_DEBT

    def owe(self, debt: Position, term: Term) -> None:
        """Have the Raft process store the debt, or lower it."""
        body = msgspec.json.encode({"debt": _Debt(debt.term, debt.index), "term": term})
        self._send(frame(FrameKind.OWE, body))

    def refuse_callers(self, addresses: frozenset[str]) -> None:
        """Have the Raft process fail the requests from exactly these addresses."""
        self._send(frame(FrameKind.REFUSE, msgspec.json.encode(sorted(addresses))))

    def take(self, kind: FrameKind, body: bytes) -> None:
        """Handle one of the :data:`GATE_FRAMES`."""
        if kind is FrameKind.DEBT:
            self.debt = _decode_debt(body)
        elif kind is FrameKind.CALLED:
            self._listener.called_by(decode_json(body, Server))
        elif kind is FrameKind.CONTRADICTED:
            self._listener.contradicted(body.decode(errors="replace"))
        else:
            vetting = decode_json(body, _Vetting)
            vetted = frame(FrameKind.VETTED, U64.pack(vetting.number))
            self._listener.vet_leader(vetting.leader, lambda: self._send(vetted))


def _decode_debt(body: bytes) -> Position:
    if not body:
        return UNKNOWN_DEBT
    debt = decode_json(body, _Debt)
    return Position(debt.term, debt.index)
