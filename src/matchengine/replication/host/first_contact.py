"""Keeps a node from serving until it has compared the classes of its :class:`matchengine.Machine` with the others'.

Rules of this file.  After each start, once a node has a leader, it serves no reads, returns no results and takes no
snapshots until the comparison has ended.  Members that are already serving decide the comparison, because their classes
define what the data means.  If no member is serving yet, as among founders, a majority of the voters decides.
"""

import asyncio
import logging
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, Protocol

from matchengine.errors import MachineError, MatchEngineError, StoppedError, UnknownOutcomeError
from matchengine.replication.backends.stored_classes import codec_in, confirm_classes
from matchengine.replication.contracts.backend import Done, Failure, Outcome
from matchengine.replication.host.member_classes import Contact, contact_with
from matchengine.replication.host.peer_calls import LocalMember, ask_levels
from matchengine.replication.raft.types import Server, ServerId
from matchengine.util.work_in_flight import as_completed

logger = logging.getLogger(__name__)

#: The timeout for a member to announce its classes.
_ASK_S: Final = 3.0
_RETRY_S: Final = 0.2
_REMEDY: Final = (
    "Start this node with the program of the others. Other types, start values or values of enum members need a stop "
    "of the whole cluster (docs/guides/library-upgrade.md, Changing a type)"
)


class _Member(LocalMember, Protocol):
    @property
    def leader_id(self) -> str: ...

    @property
    def leader_address(self) -> str: ...


class FirstContact:
    """Compares the classes of ``node`` with those of the other members; ``stop(error)`` stops the node.

    ``on_confirmed()`` is called when the comparison has succeeded, before any result is returned.
    All methods except :meth:`wait_for_confirmation` run on the node's event loop.
    """

    def __init__(self, node: _Member, stop: Callable[[Exception], None], on_confirmed: Callable[[], None]) -> None:
        self._node = node
        self._on_confirmed = on_confirmed
        self._stop = stop
        #: Whether the classes are known to be those of the cluster.  Other state machines have none to compare.
        self.is_confirmed = codec_in(node.machine) is None
        self._has_leader = asyncio.Event()
        #: Cleared from when the first leader is known until the comparison ends, because the node may misread that
        #: leader's entries.
        self.may_read = asyncio.Event()
        self.may_read.set()
        self._has_ended = threading.Event()
        self._held: list[tuple[Done, Outcome]] = []
        self._logged: set[ServerId] = set()
        self._recording: asyncio.Future[None] | None = None

    def leader_found(self) -> None:
        """Begin the comparison, unless it has begun."""
        if not self.is_confirmed and not self._has_leader.is_set():
            self._has_leader.set()
            self.may_read.clear()

    def when_confirmed(self, done: Done) -> Done:
        """A callback that passes the result of a proposal on to ``done``, but not before the comparison has ended."""

        def hold(result: Outcome | Failure) -> None:
            if self.is_confirmed or isinstance(result, Failure):
                done(result)
            else:
                self._held.append((done, result))

        return done if self.is_confirmed else hold

    def wait_for_confirmation(self) -> None:
        """Block the thread of a snapshot during the comparison; raises StoppedError if the node stops instead.

        A snapshot written with the wrong classes would stay on disk, and the corrected program would later restore it.
        """
        if not self._has_leader.is_set():
            return  # no leader's entries were applied yet; a recovery takes its snapshot at this point
        while not self._has_ended.wait(_RETRY_S):
            pass
        if not self.is_confirmed:
            raise StoppedError("node stopped before it had compared its classes")

    async def compare(self) -> None:
        """Compare the classes in the background, until they are confirmed or the node stops."""
        try:
            await self._has_leader.wait()
            while not await self._is_accepted():  # noqa: ASYNC110 - no event tells that a member has started
                await asyncio.sleep(_RETRY_S)
            directory = Path(self._node.config.data_dir)
            self._recording = asyncio.ensure_future(asyncio.to_thread(confirm_classes, directory))
            await asyncio.shield(self._recording)
            self._on_confirmed()
            self.is_confirmed = True
        except MatchEngineError as error:
            self._stop(error)
        finally:
            self._release()

    async def close(self) -> None:
        """Wait until no thread uses the data directory any more."""
        self._has_ended.set()
        if self._recording is not None:
            await asyncio.gather(self._recording, return_exceptions=True)

    def _release(self) -> None:
        """Release the waiting reads and results.  Unless confirmed, the backend has stopped and the reads will fail."""
        self.may_read.set()
        self._has_ended.set()
        held, self._held = self._held, []
        for done, outcome in held:
            unknown = Failure(UnknownOutcomeError("node stopped before it had compared its classes"))
            done(outcome if self.is_confirmed else unknown)

    async def _is_accepted(self) -> bool:
        """Ask the members once; returns False if undecided, and raises MachineError if this node has to stop."""
        node = self._node
        try:
            configuration = (await node.status()).configuration
        except MatchEngineError:
            return False
        # A new member may hear from the leader before its log contains the configuration.
        addresses = {server.id: server.address for server in configuration.servers}
        addresses.setdefault(node.leader_id, node.leader_address)
        others = [
            Server(member, address) for member, address in addresses.items() if member not in ("", node.config.id)
        ]
        contacts = await self._contacts(others)
        if any(map(_vouches, contacts.values())):
            return True
        conflicts = {member: contact for member, contact in contacts.items() if contact.conflict}
        voters = set(configuration.voters())
        majority = len(voters) // 2 + 1
        is_outvoted = bool(voters) and len(voters - conflicts.keys()) < majority
        if is_outvoted or any(contact.is_serving for contact in conflicts.values()):
            raise MachineError(f"{self._described(conflicts)}. {_REMEDY}")
        agreeing = (contacts.keys() - conflicts.keys()) | {node.config.id}
        has_majority = len(voters & agreeing) >= majority
        if not has_majority and not self._logged.issuperset(conflicts):
            self._logged.update(conflicts)
            text = "%(conflict)s. Neither serves until a majority of the voters runs the same classes"
            logger.error(text, {"conflict": self._described(conflicts)})
        return has_majority

    async def _contacts(self, servers: list[Server]) -> dict[ServerId, Contact]:
        """The members' responses.  Returns as soon as one vouches for this node, in case another one hangs."""
        contacts: dict[ServerId, Contact] = {}
        asking = [asyncio.create_task(self._ask(server, contacts)) for server in servers]
        try:
            for answered in as_completed(asking):
                await answered
                if any(map(_vouches, contacts.values())):
                    break
        finally:
            for task in asking:
                task.cancel()
        return contacts

    async def _ask(self, server: Server, contacts: dict[ServerId, Contact]) -> None:
        node = self._node
        answer = await ask_levels(node.links.to(server).urgent, _ASK_S)
        if answer is None:
            return
        is_of_other_cluster = len({answer.cluster_id, node.cluster_id} - {""}) > 1
        if answer.id in ("", server.id) and not is_of_other_cluster:
            contacts[server.id] = contact_with(node.machine, answer.classes)

    def _described(self, conflicts: Mapping[ServerId, Contact]) -> str:
        member = min(conflicts)
        own = self._node.config.id
        return f"the classes of node {own} do not fit the classes of node {member}: {conflicts[member].conflict}"


def _vouches(contact: Contact) -> bool:
    return contact.is_serving and not contact.conflict
