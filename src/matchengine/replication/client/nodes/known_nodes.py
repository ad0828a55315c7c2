"""The nodes that a client knows, and the order in which it asks them.

Rules of this file.  The choice of node never changes a result, because every node confirms a read with the leader.  A
discovered address is used only after it has answered with the cluster's identity.  So no call waits for an unreachable
member, and none goes to another cluster.  Surveys run in the background, and only while the client makes calls.
Reads and streams spread only over the nearest nodes that can serve them, and the other nodes are a fallback.
"""

import asyncio
import math
import os
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Container, Coroutine, Sequence
from functools import cached_property
from hashlib import blake2b
from typing import Any, Final

import grpc

from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.batching_channel import stub_on
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.cluster_check import adopt_identity, follow_successor, learn_cluster
from matchengine.replication.client.nodes.distances import CallTimer, Distances
from matchengine.util import real_time
from matchengine.util.work_in_flight import WorkInFlight, wait_until_done
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.wire.raft_admin_pb2 import GetConfigurationRequest, GetConfigurationResponse
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

#: The minimum time between two surveys.  Each reads the members, probes non-voters and failed nodes, and times calls.
SURVEY_S: Final = 5.0
_MAX_MEMBERS: Final = 32
#: The longest pause before a node that has not told the members is asked for them again.
_MAX_MEMBERS_PAUSE_S: Final = 16.0

#: Whether the node on a channel serves a linearizable read in time: it runs, reaches the leader, and has caught up.
type CurrencyProbe = Callable[[grpc.aio.Channel], Awaitable[bool]]
type _Job = Callable[[str], Coroutine[Any, Any, Any]]


class KnownNodes:
    """The nodes at the ``given`` addresses, and the other members of their cluster.  It closes the ``channels``.

    The other members are a reserve for when the given nodes fail.  With ``is_current`` and several addresses,
    non-voters that pass this probe come first, to relieve the voters.  With ``time_call``, near nodes come before
    distant ones.  Timing needs a connection to every node, so a client that only follows the leader omits it.
    """

    def __init__(
        self,
        given: Sequence[str],
        channels: Channels,
        is_current: CurrencyProbe | None = None,
        time_call: CallTimer | None = None,
    ) -> None:
        self.given = tuple(given)
        self.channels = channels
        #: The reads in flight.  They end before the channels are closed, or they would open new ones.
        self.reads = WorkInFlight()
        #: How many surveys have ended.
        self.surveys = 0
        #: By cluster id, the highest log index in any response to a read.
        self.indexes = Counter[str]()
        self._is_current = is_current if len(given) > 1 else None
        self._time_call = time_call
        self._distances = Distances()
        #: The members that nodes have reported, newest last.  Former members stay: a node's list may be outdated.
        self._members: list[str] = []
        #: The discovered members that have answered with the cluster's identity, and have not failed a probe since.
        self._reserve: list[str] = []
        self._has_grown = asyncio.Event()
        #: Whether each non-voter is up to date.  A discovered one may be unreachable, so it must first pass a probe.
        self._nonvoters: dict[str, bool] = {}
        self._failed = set[str]()
        #: The last pause of each node that has not answered when it was asked for the members.
        self._members_pauses_s: dict[str, float] = {}
        self._jobs: dict[tuple[_Job, str], asyncio.Task[Any]] = {}
        self._due_s = -math.inf

    def cancel(self) -> None:
        """End the surveys and probes."""
        self._due_s = math.inf
        for task in self._jobs.values():
            task.cancel()

    async def close(self) -> None:
        """End the reads, the surveys, the probes and the connections."""
        await self.reads.stop()
        self.cancel()
        await self.channels.close()

    # --- the choice ------------------------------------------------------------------------

    @property
    def addresses(self) -> list[str]:
        """All nodes that may be asked."""
        return [*dict.fromkeys((*self.given, *self._reserve, *self._nonvoters))]

    def members(self) -> Sequence[str]:
        """The members' addresses, which the client may be unable to reach; none while the cluster has no identity."""
        return self._members if self.channels.cluster.id else ()

    def in_order(self, turn: int, key: int, first: str = "") -> list[str]:
        """All nodes in the order of asking: ``first``, the non-voter for ``key``, the voters from ``turn``, the rest.

        The voters come before the other non-voters because those may fail together.  Nodes that have failed come last.
        """
        distant = self._distant(self._failed)
        given = self._voters(self.given, turn, distant)
        reserve = self._voters(self._reserve, turn, distant)
        ordered = [*given, *reserve, *self._nonvoters]
        if self._nonvoters and (preferred := self._preferred(key, self._failed | distant)):
            ordered.sort(key=preferred.__ne__)
        if first:
            ordered.sort(key=first.__ne__)
        if self._failed:
            ordered.sort(key=self._failed.__contains__)
        return ordered

    def _voters(self, addresses: Sequence[str], turn: int, distant: Container[str]) -> list[str]:
        """The voters, near ones first.  Each group rotates separately, so that near voters share the load evenly."""
        voters = [address for address in addresses if address not in self._nonvoters]
        near = [address for address in voters if address not in distant]
        others = [address for address in voters if address in distant]
        return _rotated(near, turn) + _rotated(others, turn)

    def _distant(self, failed: Container[str]) -> set[str]:
        """The nodes that are clearly further away than the nearest usable node."""
        usable = [each for each in (*self.given, *self._nonvoters) if self._can_serve(each, failed)]
        return self._distances.distant(usable or [each for each in self._reserve if self._can_serve(each, failed)])

    def _can_serve(self, address: str, failed: Container[str]) -> bool:
        return address not in failed and self._nonvoters.get(address, True)

    def has_better(self, address: str, key: int) -> bool:
        """Whether the stream with ``key`` should move: to its non-voter, or off a lagging or distant node."""
        # Another stream's failure at this node is no reason to move: the node may just have reached a limit.
        failed = self._failed - {address}
        distant = self._distant(failed)
        if preferred := self._preferred(key, failed | distant):
            return address != preferred
        return address in self._nonvoters or address in distant

    @cached_property
    def _salt(self) -> bytes:
        """Chosen at first use, or all workers forked with one unused client would prefer the same non-voter."""
        return os.urandom(blake2b.SALT_SIZE)

    def _preferred(self, key: int, without: Container[str]) -> str:
        """Rendezvous hashing: keys spread evenly, and a non-voter that comes or goes moves only its own share."""
        current = (each for each, is_current in self._nonvoters.items() if is_current and each not in without)
        return max(current, key=lambda each: blake2b(f"{key} {each}".encode(), salt=self._salt).digest(), default="")

    # --- what the client has seen ----------------------------------------------------------

    def answered(self, address: str, index: int = 0) -> None:
        """Record a served call.  The cluster's identity is known now, so begin a survey if one is due."""
        if index > self.indexes[cluster := self.channels.cluster.id]:
            self.indexes[cluster] = index
        if address not in self._nonvoters:
            self._failed.discard(address)
        if real_time.monotonic() >= self._due_s:
            self._due_s = math.inf
            self._begin(self._take_survey, address)

    def failed(self, address: str) -> None:
        """Record a failed call: the node comes last until it recovers, and unused members are probed."""
        self._failed.add(address)
        self.channels.doubt(address)
        self.ask_for_members(address)
        for member in set(self.members()).difference(self.addresses):
            self._begin(self._probe, member)

    async def accept(self, address: str, status: StatusResponse) -> bool:
        """Whether the node with this status has the cluster's identity; if so, it may be asked from now on."""
        if self.channels.cluster.id in status.predecessors:  # a recovery that the client has not noticed yet
            await follow_successor([address, *self.addresses, *self.members()], self.channels)
        is_own = bool(status.cluster_id) and status.cluster_id == self.channels.cluster.id
        if is_own:
            self._add(address)
        return is_own

    def _add(self, address: str) -> None:
        if address not in self.given and address not in self._reserve:
            self._reserve.append(address)
            self._has_grown.set()
            self._has_grown = asyncio.Event()

    async def wait_for_another(self) -> None:
        """Wait until another node has been discovered and may be asked."""
        await self._has_grown.wait()

    async def is_occupied(self, address: str) -> bool:
        """Whether the node may be executing a long query; concurrent callers share one probe."""
        return bool(await asyncio.shield(self._begin(self._is_occupied, address)))

    async def _is_occupied(self, address: str) -> bool:
        if not await self.channels.is_occupied(address):
            return False
        # A long snapshot looks the same from outside, but the other voters know of it.
        others = {*self.addresses, *self.members()} - {address}
        statuses = await asyncio.gather(*map(self.channels.try_status, others))
        return not any(_may_be_snapshotting(address, status) for status in statuses if status is not None)

    # --- surveys ---------------------------------------------------------------------------

    async def discovered(self) -> None:
        """Wait for the first survey and for running probes: a new member may have data that the known nodes lack."""
        awaited = (self._probe,) if self.surveys else (self._probe, self._take_survey)
        if tasks := [task for (job, _), task in self._jobs.items() if job in awaited]:
            await wait_until_done(tasks)

    async def meet(self, leader: str, timeout_s: float) -> None:
        """Learn the cluster's identity and members at once, because the ``leader`` may be the next node to fail."""
        _, status = await asyncio.gather(
            learn_cluster([*self.given, leader], self.channels, timeout_s), self.channels.try_status(leader, timeout_s)
        )
        if status is not None:
            self._remember(status.members)
        if self.channels.cluster.id:
            self._add(leader)
        self._due_s = real_time.monotonic() + SURVEY_S

    async def learn_members(self, address: str) -> Sequence[GetConfigurationResponse.Server]:
        """Ask one node for the members, and remember them; returns none if the node does not answer."""
        stub = stub_on(self.channels.get(address), RaftAdminStub)
        try:
            with self.channels.timing(address):
                response: GetConfigurationResponse = await stub.GetConfiguration(
                    GetConfigurationRequest(), timeout=ATTEMPT_S
                )
        except grpc.aio.AioRpcError:
            return ()
        self._remember([server.address for server in response.servers])
        return response.servers

    def _remember(self, named: Sequence[str]) -> None:
        self._members = [*(each for each in self._members if each not in named), *named][-_MAX_MEMBERS:]

    async def members_at(self, address: str) -> Sequence[GetConfigurationResponse.Server]:
        """As :meth:`learn_members`; concurrent callers share one call."""
        servers: Sequence[GetConfigurationResponse.Server] = await asyncio.shield(
            self._begin(self.learn_members, address)
        )
        return servers

    def ask_for_members(self, address: str) -> None:
        """Learn the members from a node that cannot serve.  Even a removed node, which has no leader, knows them."""
        self._begin(self._ask_for_members, address)

    def note_leaderless(self, address: str, status: StatusResponse) -> None:
        """As :meth:`ask_for_members`, but without a call if the node's ``status`` tells enough."""
        if status.members and self.channels.cluster.id:
            self._remember(status.members)
        else:
            self.ask_for_members(address)

    async def _ask_for_members(self, address: str) -> None:
        """The job lasts for a pause, because during an election calls fail far more often than members change."""
        last_pause_s = self._members_pauses_s.pop(address, ATTEMPT_S / 2)
        if await self.members_at(address):
            await adopt_identity(self.given, self.channels)
        else:
            self._members_pauses_s[address] = min(2 * last_pause_s, _MAX_MEMBERS_PAUSE_S)
        await asyncio.sleep(self._members_pauses_s.get(address, ATTEMPT_S))

    def _begin(self, job: _Job, address: str) -> asyncio.Task[Any]:
        """Start ``job`` for one node, unless it is already running there, and return its task."""
        key = job, address
        if key not in self._jobs:
            self._jobs[key] = asyncio.create_task(job(address))
            self._jobs[key].add_done_callback(lambda _: self._jobs.pop(key))
        return self._jobs[key]

    async def _take_survey(self, first: str) -> None:
        for address in self.in_order(self.surveys, self.surveys, first):
            if servers := await self.members_at(address):
                nonvoters = [each.address for each in servers if each.suffrage != GetConfigurationResponse.Server.VOTER]
                break
        else:
            nonvoters = [*self._nonvoters]
        await asyncio.gather(self._assess(nonvoters), *map(self._probe, self._failed))
        self.surveys += 1
        self._due_s = real_time.monotonic() + SURVEY_S

    async def _assess(self, nonvoters: Sequence[str]) -> None:
        """Find out which ``nonvoters`` are current, and how far away all nodes are."""
        probed = await self._probe_nonvoters(nonvoters)
        # A new non-voter is used only once it is measured.  Otherwise a distant one would attract all reads meanwhile.
        self._nonvoters = {address: is_current for address, is_current in probed.items() if address in self._nonvoters}
        await self._measure({*self.given, *self._reserve, *probed})
        self._nonvoters = probed

    async def _probe_nonvoters(self, nonvoters: Sequence[str]) -> dict[str, bool]:
        if self._is_current is None:
            return {}
        members = [each for each in nonvoters if self.channels.cluster.id or each in self.given]
        results = await asyncio.gather(*(self._is_current(self.channels.get(each)) for each in members))
        known = (*self.given, *self._nonvoters)
        probed = zip(members, results, strict=True)
        return {address: is_current for address, is_current in probed if is_current or address in known}

    async def _measure(self, addresses: Collection[str]) -> None:
        time_call = self._time_call
        if time_call is not None and len(addresses) > 1:
            await self._distances.measure(addresses, lambda address: time_call(self.channels.get(address)))

    async def _probe(self, address: str) -> None:
        """Find out whether a node belongs to the client's cluster, and whether a failed node has recovered."""
        status = await self.channels.try_status(address)
        if status is not None and (await self.accept(address, status) or address in self.given):
            if status.leader_address:
                self._failed.discard(address)
        elif address in self._reserve:
            self._reserve.remove(address)
            self._failed.discard(address)


def _rotated(addresses: list[str], turn: int) -> list[str]:
    start = turn % len(addresses) if addresses else 0
    return addresses[start:] + addresses[:start]


def _may_be_snapshotting(address: str, witness: StatusResponse) -> bool:
    if address in witness.members:
        return address == witness.snapshotting_voter
    return bool(witness.snapshotting_voter)  # the client knows the node by another name
