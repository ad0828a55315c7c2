"""Finds a node among some addresses: the leader, or the first that is healthy.

A plain gRPC channel reaches the leader by health checks, with :func:`channel_target` and :func:`leader_options`.  This
works with every node that reports leadership in the health service, HashiCorp Raft's included.
"""

import asyncio
import contextlib
import json
import random
import socket
from collections.abc import Callable, Sequence
from typing import Final

import grpc
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub

from matchengine.errors import NoLeaderError
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.cluster_check import learn_cluster, require_cluster
from matchengine.replication.client.nodes.grpc_calls import Calls, may_retry
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.client.nodes.leader_search import LeaderSearch, pause_s
from matchengine.replication.client.nodes.refusals import refusal
from matchengine.replication.client.nodes.server_role import is_leader
from matchengine.replication.client.nodes.status_polls import first_status
from matchengine.replication.client.nodes.waiting import waiting
from matchengine.replication.config import check_address
from matchengine.replication.contracts.failures import FailureReason, read_reason
from matchengine.replication.transport.grpc_threads import require_grpc_threads
from matchengine.util.addresses import Address, parse_address
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1.cluster_pb2 import StatusResponse

#: How users of github.com/Jille/grpc-multi-resolver write a list of addresses.
MULTI: Final = "multi:///"
#: The prefixes of gRPC targets that can be dropped without changing what the addresses mean.
_SCHEMES: Final = (MULTI, "dns:///", "passthrough:///")


def parse_addresses(addresses: str | Sequence[str]) -> tuple[str, ...]:
    """Return the distinct addresses in ``"host:port,host:port"``, or in a sequence.

    The text may begin with ``multi:///``, ``dns:///`` or ``passthrough:///``, as in other gRPC programs.

    Raises ValueError if there is no address, or if one is malformed.
    """
    given = _without_scheme(addresses).split(",") if isinstance(addresses, str) else addresses
    cleaned = tuple(dict.fromkeys(address.strip() for address in given if address.strip()))
    if not cleaned:
        raise ValueError("addresses: the list is empty; a client needs at least one host:port")
    for address in cleaned:
        check_address("addresses", address)
    return cleaned


def _without_scheme(target: str) -> str:
    scheme = next((scheme for scheme in _SCHEMES if target.startswith(scheme)), "")
    return target.removeprefix(scheme)


async def pause(factor: float = 1.0) -> None:
    """A short pause between attempts, with jitter so that clients do not retry at the same time."""
    await asyncio.sleep(factor * pause_s(random.random()))


def cancellation_check() -> Callable[[], None]:
    """Return a check for retry loops, which raises CancelledError if this task is cancelled from now on.

    If a call fails at the moment of a cancellation, gRPC raises the call's error instead, and the loop would continue.
    Earlier cancellations do not count, so that a cancelled task can still clean up.
    """
    task = asyncio.current_task()
    assert task is not None
    before = task.cancelling()

    def check() -> None:
        if task.cancelling() > before and task is asyncio.current_task():
            raise asyncio.CancelledError

    return check


class LeaderFinder:
    """Finds the leader of a cluster; one correct address is enough."""

    def __init__(self, addresses: Sequence[str], channels: Channels) -> None:
        self.addresses = tuple(addresses)
        self._channels = channels
        self._hints: dict[str, None] = {}

    async def find(self, timeout_s: float) -> str:
        """The address of a node that leads now; raises NoLeaderError after ``timeout_s``."""
        require_grpc_threads()
        found: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        nodes = KnownNodes(self.addresses, self._channels)
        calls = Calls(
            nodes,
            timeout_s,
            lambda: search.known_addresses,
            lambda error: None if found.done() else found.set_exception(error),
        )
        search: LeaderSearch = LeaderSearch(self.addresses, calls, self._hints, nodes.members)
        search.begin(lambda address: None if found.done() else found.set_result(address))
        try:
            async with asyncio.timeout(timeout_s):
                leader = await found
        except TimeoutError:
            raise await no_leader(self.addresses, self._channels, timeout_s) from None
        finally:
            search.stop()
            calls.cancel()
            nodes.cancel()
        await learn_cluster([*self.addresses, leader], self._channels)
        return leader


async def no_leader(addresses: Sequence[str], channels: Channels, timeout_s: float) -> NoLeaderError:
    """The error for a search that found no leader.  It asks each node once more, and includes the node's state."""

    def leads(status: StatusResponse) -> bool:
        return is_leader(status) and channels.cluster.id in ("", status.cluster_id)

    def too_late(leader: str) -> NoLeaderError:
        return NoLeaderError(
            f"the leader at {leader} answered only after the timeout of {timeout_s:g} s: "
            "it was just elected, or a machine is overloaded; try again, or allow more time"
        )

    async def explain() -> NoLeaderError:
        statuses = dict(zip(addresses, await asyncio.gather(*map(channels.try_status, addresses)), strict=True))
        for address, status in statuses.items():
            if status is not None and leads(status):
                return too_late(address)
        found = await asyncio.gather(*(_describe(address, status, channels) for address, status in statuses.items()))
        return NoLeaderError(
            f"no leader was found through {', '.join(addresses)} within {timeout_s:g} s: {'; '.join(found)}"
        )

    async def notice_leader() -> NoLeaderError:
        address, _ = await first_status(lambda: addresses, channels, leads, ATTEMPT_S)
        return too_late(address)

    # Diagnosing a hung node takes seconds.  Stop early if a leader appears, so that the caller can retry at once.
    tasks = [asyncio.create_task(explain()), asyncio.create_task(notice_leader())]
    try:
        done, _ = await wait_until_done(tasks, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()
    finally:
        for task in tasks:
            task.cancel()


async def _describe(address: str, status: StatusResponse | None, channels: Channels) -> str:
    if status is None:
        return await _explain_silence(address, channels)
    if not status.last_index:
        return f"{address} belongs to no cluster yet; bootstrap it, or add it to a cluster"
    if channels.cluster.id not in ("", status.cluster_id):
        return f"{address} does not belong to cluster {channels.cluster.id}"
    if status.leader_address:
        return f"{address} is a {status.role} of {status.leader_address}, which did not answer as the leader"
    return f"{address} is a {status.role} and knows no leader"


async def _explain_silence(address: str, channels: Channels) -> str:
    return await channels.explain_silence(address) or f"{address} does not answer"


async def no_answer(addresses: Sequence[str], channels: Channels) -> str:
    """An error text saying that each node does not answer, or what is wrong with its TLS."""
    return "; ".join(await asyncio.gather(*(_explain_silence(address, channels) for address in addresses)))


async def require_temporary(error: grpc.aio.AioRpcError, addresses: Sequence[str], channels: Channels) -> None:
    """Raise RefusedError or WrongClusterError, unless the failed read may be retried at another node."""
    if not may_retry(error):
        if not channels.cluster.has_answered:
            await learn_cluster(addresses, channels)  # the refusal may come from the wrong cluster
        raise refusal(error) from error
    if read_reason(error.trailing_metadata()) is FailureReason.WRONG_CLUSTER:
        await require_cluster(addresses, channels)


# --- connect -------------------------------------------------------------------------------


async def connect(addresses: Sequence[str], channels: Channels, timeout_s: float, service: str = "") -> str:
    """The address of the first node that answers and, if a ``service`` is named, reports it as SERVING.

    A channel to all nodes would not do: the token of an operation is valid only at the node that issued it, and the
    leader may change between two calls.  Raises NoLeaderError after ``timeout_s``.
    """
    attempts = {asyncio.create_task(_reach(channels.get(address), service)): address for address in addresses}
    try:
        with waiting(addresses, channels.cluster):
            done, _ = await wait_until_done(attempts, timeout_s=timeout_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for attempt in attempts:
            attempt.cancel()
    if not done:
        what = f"reports {service} as serving" if service else "answers"
        raise NoLeaderError(f"none of {', '.join(addresses)} {what} within {timeout_s:g} s")
    await learn_cluster(addresses, channels)
    return attempts[done.pop()]


async def _reach(channel: grpc.aio.Channel, service: str) -> None:
    check_cancelled = cancellation_check()
    await channel.channel_ready()
    while service and not await _is_serving(channel, service):
        check_cancelled()
        await pause()


async def _is_serving(channel: grpc.aio.Channel, service: str) -> bool:
    """Wait until the service is healthy; False if the node fails or has no health service."""
    watch = HealthStub(channel).Watch(HealthCheckRequest(service=service), wait_for_ready=True)
    try:
        with contextlib.suppress(grpc.aio.AioRpcError):
            async for answer in watch:
                if answer.status == HealthCheckResponse.SERVING:
                    return True
        return False
    finally:
        watch.cancel()


_FAMILIES: Final = ((socket.AF_INET, "ipv4"), (socket.AF_INET6, "ipv6"))


def channel_target(target: str) -> str:
    """Return one gRPC target for all addresses in ``"host:port,host:port"``, with host names resolved.

    Raises ValueError for a malformed address or an unknown name, or if neither IPv4 nor IPv6 reaches all addresses.
    """
    found = [_resolve(address) for address in parse_addresses(target)]
    for family, scheme in _FAMILIES:
        if all(family in places for places in found):
            return f"{scheme}:{','.join(dict.fromkeys(places[family] for places in found))}"
    raise ValueError(f"target: neither IPv4 nor IPv6 reaches every address of {target!r}")


def leader_options(service: str) -> tuple[tuple[str, int | str], ...]:
    """Return the options for a channel that sends requests only to nodes where ``service`` is healthy.

    The channel pings quiet nodes, and so leaves a frozen or unreachable leader after 15 s.
    """
    config = {"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": service}}
    return (
        ("grpc.service_config", json.dumps(config)),
        ("grpc.keepalive_time_ms", 10_000),
        ("grpc.keepalive_timeout_ms", 5_000),
        # By itself gRPC waits a minute for the answer to a ping, and stops pinging on a quiet stream.
        ("grpc.http2.ping_timeout_ms", 5_000),
        ("grpc.http2.max_pings_without_data", 0),
    )


def _resolve(address: str) -> dict[int, str]:
    """The first resolved address of ``host:port`` for each address family."""
    host, port = parse_address(address)
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, ValueError) as error:
        raise ValueError(f"target: {address!r} cannot be resolved: {error}") from None
    places: dict[int, str] = {}
    for family, _, _, _, place in found:
        places.setdefault(int(family), str(Address(str(place[0]), port)))
    return places
