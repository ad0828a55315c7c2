"""Request ids, with which the callers of a user's service can repeat a command; they are idempotency keys.

Rules of this file.  An id does not say when its request was made, so the rule of :mod:`sessions.keyed` cannot refuse a
repetition whose key was displaced.  The leader does that instead: it executes an unknown id only if it has every key of
the last :data:`REMEMBERED_S` seconds.  It can tell, because its session is newer than all commands of earlier leaders,
and because it has only one command with each id in flight.

A key's time needs no more than milliseconds.  Its lower digits are a checksum of the command, so that another command
with the same id is refused, and does not get the first command's answer.
"""

from __future__ import annotations

import asyncio
import zlib
from typing import TYPE_CHECKING, Final

from matchengine.errors import BusyError
from matchengine.replication.admission.caller import caller_identity
from matchengine.replication.contracts.levels import KEYED_COMMANDS
from matchengine.replication.ingress.request_ids import REMEMBERED_S, key_name, result_not_kept, used_for_another
from matchengine.replication.server.checks import require_level
from matchengine.replication.server.own_session import OwnSession
from matchengine.replication.server.sessions import sessions_of
from matchengine.replication.sessions import SESSION_OK, SessionAnswer, decode_answer
from matchengine.replication.sessions.keyed import FirstAnswer, IdempotencyKey

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

_MILLISECOND_NS: Final = 10**6


class RequestIds:
    """Executes commands with ids in the ``session`` of ``node``."""

    def __init__(self, node: RaftNode, session: OwnSession) -> None:
        self._node = node
        self._machine = sessions_of(node)
        self._session = session
        #: By the names of their keys.
        self._in_flight: dict[bytes, asyncio.Task[SessionAnswer]] = {}

    async def execute(self, request_id: str, payload: bytes, normal_form: bytes) -> SessionAnswer:
        """The first answer to the caller's command with this id.  Equal commands have the same ``normal_form``."""
        name = key_name(caller_identity(), request_id)
        checksum = checksum_of(normal_form)
        while (earlier := self._in_flight.get(name)) is not None:
            await asyncio.wait([earlier])
        # A task, because the command stays in flight if its caller gives up.
        task = asyncio.create_task(self._execute_once(request_id, name, payload, checksum))
        self._in_flight[name] = task
        task.add_done_callback(lambda _: self._end(name))
        await asyncio.wait([task])
        return task.result()

    def _end(self, name: bytes) -> None:
        task = self._in_flight.pop(name)
        if not task.cancelled():
            task.exception()  # otherwise asyncio complains if the caller has given up

    async def _execute_once(self, request_id: str, name: bytes, payload: bytes, checksum: int) -> SessionAnswer:
        await require_level(self._node, "request_id", library=KEYED_COMMANDS)
        await self._session.open()
        first = self._machine.first_answer(name)
        if first is not None:
            return _repeated(request_id, first, checksum)
        return await self._session.execute(payload, new_key(self._node, name, checksum))


def checksum_of(command: bytes) -> int:
    """The number by which a key tells its command from others."""
    return zlib.crc32(command) % _MILLISECOND_NS


def is_answer_to(first: FirstAnswer, checksum: int) -> bool:
    """Whether the first command with a key had this checksum."""
    return first.made_ns % _MILLISECOND_NS == checksum


def new_key(node: RaftNode, name: bytes, checksum: int) -> IdempotencyKey:
    """The key for an id that the leader does not know; raises BusyError if the id may have been displaced."""
    machine = sessions_of(node)
    now_ns = max(node.group.now_ns(), machine.time)
    forgotten_ns = machine.forgotten_ns
    wait_s = REMEMBERED_S - (now_ns - forgotten_ns) / 1e9
    if forgotten_ns and wait_s > 0:
        mebibytes = machine.limits.first_answers_bytes // 2**20
        raise BusyError(
            f"request_id: the ids and results of the last {REMEMBERED_S} s take more than {mebibytes} MiB, "
            f"so this one may have been forgotten; try again in {wait_s:.0f} s"
        )
    return IdempotencyKey(name, now_ns - now_ns % _MILLISECOND_NS + checksum)


def _repeated(request_id: str, first: FirstAnswer, checksum: int) -> SessionAnswer:
    if not is_answer_to(first, checksum):
        raise used_for_another(request_id)
    answer = decode_answer(first.answer)
    if answer.status is not SESSION_OK:
        raise result_not_kept(request_id)
    return answer
