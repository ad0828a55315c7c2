"""A queued command as its caller sees it: how the service's messages become its result."""

import asyncio
from collections.abc import Callable
from math import inf
from typing import Any, Protocol

import grpc

from matchengine.errors import MatchEngineError


class Wire[C, A](Protocol):
    """Encodes the commands and decodes the answers of one gRPC service."""

    def open(self, channel: grpc.aio.Channel) -> Any:
        """Open a bidirectional stream."""
        ...

    def request(self, session_id: int, sequence: int, acknowledged: int, command: C, position: int) -> Any:
        """Build the request for one command, asking for its answer from ``position`` onwards."""
        ...

    def command_bytes(self, command: C) -> int:
        """About how many bytes the command adds to a request."""
        ...

    def size(self, response: Any) -> int:
        """How much of the answer this response carries, in the same units as ``position``."""
        ...

    def answer(self, response: Any) -> A:
        """The result for the caller, from a single response."""
        ...

    def assembly(self) -> Assembly[A]:
        """A new object that joins the slices of an answer."""
        ...


class Assembly[A](Protocol):
    """Joins the responses to one command."""

    def add(self, response: Any) -> None:
        """Add the next response."""
        ...

    def whole(self) -> A:
        """The result for the caller, from all responses."""
        ...


class Ticket[A]:
    """Tracks one queued command for the caller that awaits its answer.

    ``heard`` is called with each response, until the caller gives up.  With ``keeps``, the responses are also joined
    into one result.  A leader that is too busy to answer by ``answer_by_s`` may refuse the command.
    """

    __slots__ = ("_assembly", "_heard", "_keeps", "answer_by_s", "future", "on_end")

    def __init__(
        self, future: asyncio.Future[A], heard: Callable[[Any], None] | None, answer_by_s: float = inf, *, keeps: bool
    ) -> None:
        self.future = future
        self.answer_by_s = answer_by_s
        #: Called when the command leaves the queue, even if the caller has given up.
        self.on_end: tuple[Callable[[], object], ...] = ()
        self._heard = heard
        self._keeps = keeps
        self._assembly: Assembly[A] | None = None

    def end(self) -> None:
        """Note that the command has left the queue, with or without an answer."""
        for action in self.on_end:
            action()

    def fail(self, error: MatchEngineError) -> None:
        """Raise ``error`` in the caller, unless it has given up."""
        if not self.future.done():
            self.future.set_exception(error)

    def take(self, wire: Wire[Any, A], response: Any, *, is_last: bool) -> None:
        """Pass on an answer or one of its slices."""
        if self.future.done():
            return
        if self._heard is not None:
            self._heard(response)
        if self._assembly is None and self._keeps and not is_last:
            self._assembly = wire.assembly()
        if self._assembly is not None:
            self._assembly.add(response)
        if is_last and not self.future.done():  # ``heard`` may have found a refusal
            self.future.set_result(wire.answer(response) if self._assembly is None else self._assembly.whole())
