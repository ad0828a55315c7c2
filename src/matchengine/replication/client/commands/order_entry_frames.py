"""The client's end of one connection for binary order entry: frames out and in, without a socket.

The simulator runs the same code on its own network.
"""

from typing import Any, Final, Protocol

from matchengine.replication.client.commands.command_queue import CommandQueue
from matchengine.replication.client.contracts import CallFailure, SliceBounds
from matchengine.replication.ingress.order_frames import (
    MAX_RESPONSE_LENGTH,
    ErrorCode,
    ErrorFrame,
    FrameReader,
    Orders,
    ReportsFrame,
    Resume,
    ServerFrame,
    decode_response,
)
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.sessions import SessionStatus

#: Another attempt would end in the same way.
_FINAL: Final = frozenset({ErrorCode.INVALID, ErrorCode.REFUSED})


class FramesOwner(Protocol):
    """The stream to which the frames belong."""

    @property
    def is_over(self) -> bool:
        """Whether nothing more is to be read; any call may end the stream."""
        ...

    def resumed(self) -> None:
        """The node has the session."""
        ...

    def answered(self, sequence: int, status: int, reports: ReportsFrame | None, part: SliceBounds | None) -> None:
        """Take an answer, for :meth:`matchengine.replication.client.commands.failover.SessionDriver.take`."""
        ...

    def failed(self, why: CallFailure) -> None:
        """The connection is of no more use."""
        ...


class OrderEntryFrames:
    """Writes the commands of a session, packed batches, and reads their answers."""

    def __init__(self, commands: CommandQueue[bytes, Any], owner: FramesOwner) -> None:
        self._commands = commands
        self._owner = owner
        self._reader = FrameReader(MAX_RESPONSE_LENGTH)

    def first(self) -> bytes:
        """The first frame of the connection; commands may follow at once."""
        return Resume(self._commands.session_id).encode()

    def next_to_write(self) -> bytes | None:
        """The frame of the next command; None if there is none."""
        commands = self._commands
        if (numbered := commands.next_to_write()) is None:
            return None
        return Orders(numbered.sequence, commands.acknowledged, numbered.position, numbered.command).encode()

    def received(self, data: bytes) -> None:
        """Pass every complete frame to the owner."""
        self._reader.feed(data)
        try:
            while not self._owner.is_over and (frame := self._reader.next()) is not None:
                self._take(decode_response(*frame))
        except InvalidArgumentError as error:
            self._owner.failed(CallFailure(f"the node sent a frame that cannot be read: {error}"))

    def _take(self, response: ServerFrame) -> None:
        owner = self._owner
        if isinstance(response, ReportsFrame):
            part = None
            if response.more or response.position:
                part = SliceBounds(response.position, len(response.packed), response.more)
            owner.answered(response.sequence, response.status, response, part)
        elif isinstance(response, ErrorFrame):
            owner.failed(CallFailure(response.text, response.code not in _FINAL))
        elif response.status == SessionStatus.OK:
            owner.resumed()
        else:
            owner.answered(0, response.status, None, None)
