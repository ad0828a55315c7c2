"""Runs a :class:`matchengine.Machine` in a unit test as a node would, beside a twin that is restored from snapshots."""

import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from itertools import count
from typing import Any, Concatenate, Final, cast

from matchengine.errors import DivergedError, UnstorableStateError
from matchengine.replication.contracts.levels import newest_levels
from matchengine.replication.contracts.program_context import ProgramContext
from matchengine.replication.machines.machine import Machine, codec_of
from matchengine.replication.machines.ordering import result_json, state_json
from matchengine.replication.raft.types import Entry

_CAUSES: Final = (
    "The usual causes are the order of a set, `is` with an object outside the state, data outside the fields, a clock "
    "and random numbers"
)


class CheckedMachine[C, R]:
    """Applies commands to ``machine`` at the newest feature levels, without a cluster.

    Commands and results travel as JSON, and ``machine.entry`` works.  Each command and query also runs on a twin that
    is restored from a snapshot, like a node after a restart; a machine that ``copy.deepcopy`` cannot copy has no twin.
    Raises TypeError for a class that ``Node`` would refuse.
    """

    def __init__(self, machine: Machine[C, R]) -> None:
        self._machine = machine
        self._codec = codec_of(type(machine))
        self._codec.require_storable()
        #: As on a node, what a command changes in its context ends with the command.
        self._context = ProgramContext()
        self._indexes = count(1)
        self._start: Machine[C, R] | None = None
        with suppress(TypeError):  # a machine with its own snapshots may hold a connection or a lock
            self._start = deepcopy(machine)

    def apply(self, command: C, *, appended_at: int | None = None, client: str = "") -> R:
        """Execute one command and return its result.

        ``appended_at`` is the entry's time in nanoseconds since the epoch, by default now.  Raises RejectedError if the
        machine rejects the command, and UnstorableStateError, which names the field, if no snapshot can hold the state
        after it, as when it has changed a class attribute.  Raises DivergedError if the twin gets another result or
        another state.
        """
        levels = newest_levels(self._machine)
        entry = Entry(
            index=next(self._indexes),
            term=1,
            data=self._codec.encode(command),
            appended_at=time.time_ns() if appended_at is None else appended_at,
            level=levels.machine,
            client=client,
            library_level=levels.library,
            is_checked=True,
        )
        self._codec.class_state.accept_settings()  # a test may change a constant between commands
        twin = self._restored_twin()
        answer = self._answer(self._machine, entry)
        require_snapshot(self._machine)
        if twin is not None:
            action = f"the command {command!r:.80}"
            self._require_same_answer(action, answer, lambda: self._answer(twin, entry), self._codec.compared_answer)
            self._require_same_state(action, twin)
        return self._codec.result_in(answer)

    def query[**P, T](self, method: Callable[Concatenate[Any, P], T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Call a ``@query`` method as a client does, and return its result.

        Raises DivergedError if the query changes a field, which the error names, or if the twin gets another result.
        """
        request, decode = self._codec.ask(method, *args, **kwargs)
        action = f"the query {self._codec.name}.{method.__name__}"
        twin = self._restored_twin()
        before = self._state_of(self._machine, result_json)
        try:
            # Machine.query would take some of the changes back.
            answer = self._codec.answer_query(self._machine, request)
        finally:
            if changed := _differing(before, self._state_of(self._machine, result_json)):
                raise DivergedError(
                    f"{action} has changed {changed}. A query runs on one node only, so it must not change the state; "
                    "read a defaultdict with get()"
                )
        if twin is not None:
            self._require_same_answer(action, answer, lambda: twin.query(request), self._codec.comparable.json)
        return cast("T", decode(answer))

    def _answer(self, machine: Machine[C, R], entry: Entry) -> bytes:
        return self._context.run(machine.apply, [entry])[0]

    def _restored_twin(self) -> Machine[C, R] | None:
        """Restored just before its use, because a test may set the machine's fields between commands."""
        if self._start is None:
            return None
        try:
            chunks = list(self._machine.snapshot())
        except UnstorableStateError:  # no node can restart from this state either, and a command may mend it
            return None
        twin = deepcopy(self._start)
        twin.restore(iter(chunks))
        return twin

    def _require_same_answer(
        self, action: str, answer: bytes, ask_twin: Callable[[], bytes], compared: Callable[[bytes], bytes]
    ) -> None:
        twin = f"a {self._codec.name} that is restored from a snapshot"
        try:
            other = ask_twin()
        except Exception as error:
            raise DivergedError(f"{action} raises {error!r} only on {twin}. {_CAUSES}") from error
        if compared(answer) != compared(other):
            raise DivergedError(f"{action} answers {answer!r:.200}, but {other!r:.200} on {twin}. {_CAUSES}")

    def _require_same_state(self, action: str, twin: Machine[C, R]) -> None:
        if changed := _differing(self._state_of(self._machine, state_json), self._state_of(twin, state_json)):
            raise DivergedError(f"after {action}, a machine restored from a snapshot differs in {changed}. {_CAUSES}")

    def _state_of(self, machine: Machine[C, R], encode: Callable[[object], bytes]) -> dict[str, bytes]:
        """The parts of the state that replicas compare, by their names."""
        if type(machine).state_hash is not Machine.state_hash:
            return {f"{self._codec.name}.state_hash()": machine.state_hash()}
        parts = {}
        for name in machine.__struct_fields__:
            with suppress(TypeError):  # an unset field, or one that only the machine's own snapshot can hold
                parts[f"{self._codec.name}.{name}"] = self._codec.comparable.json(encode(getattr(machine, name)))
        return parts


def _differing(one: dict[str, bytes], other: dict[str, bytes]) -> str:
    return ", ".join(name for name in one | other if one.get(name) != other.get(name))


def require_snapshot(machine: Machine[Any, Any]) -> None:
    """Take a snapshot and drop it; raises UnstorableStateError."""
    deque(machine.snapshot(), maxlen=0)  # a machine's own method may be a generator
