"""Finds the leader among some addresses, and reads from any node."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeVar

import grpc

from matchengine.client.channel_pool import Channels
from matchengine.client.contracts import ATTEMPT_S
from matchengine.client.grpc_calls import Calls, may_retry, refusal
from matchengine.client.leader_search import LeaderSearch, pause_s
from matchengine.config import check_address
from matchengine.errors import NoLeaderError
from matchengine.failures import read_reason
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

T = TypeVar("T")

#: How users of github.com/Jille/grpc-multi-resolver write a list of addresses.
MULTI: Final = "multi:///"
#: Of gRPC's own ways to write one address, those that mean just that address.
_SCHEMES: Final = (MULTI, "dns:///", "passthrough:///")


def parse_addresses(addresses: str | Sequence[str]) -> tuple[str, ...]:
    """``"host:port,host:port"``, with or without ``multi:///`` before it, or a sequence; without repetitions.

    ``dns:///`` and ``passthrough:///``, which other gRPC programs take, may stand there as well.

    Raises ValueError when there is none, or one of another form.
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


async def pause() -> None:
    """A short pause between attempts, with jitter so that clients do not retry at the same time."""
    await asyncio.sleep(pause_s(random.random()))


class LeaderFinder:
    """Finds the leader of a cluster; one correct address is enough."""

    def __init__(self, addresses: Sequence[str], channels: Channels) -> None:
        self.addresses = tuple(addresses)
        self._channels = channels
        self._hints: dict[str, None] = {}

    async def find(self, timeout_s: float) -> str:
        """The address of a node that leads now; raises NoLeaderError after ``timeout_s``."""
        found: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        calls = Calls(self._channels)
        search = LeaderSearch(self.addresses, calls, self._hints)
        search.begin(lambda address: None if found.done() else found.set_result(address))
        try:
            async with asyncio.timeout(timeout_s):
                return await found
        except TimeoutError:
            raise await no_leader(self.addresses, self._channels, timeout_s) from None
        finally:
            search.stop()
            calls.cancel()


async def no_leader(addresses: Sequence[str], channels: Channels, timeout_s: float) -> NoLeaderError:
    """The error for a search that found none, with what each node says about itself when asked once more."""
    found = await asyncio.gather(*(_describe(address, channels) for address in addresses))
    return NoLeaderError(
        f"no leader was found through {', '.join(addresses)} within {timeout_s:g} s: {'; '.join(found)}"
    )


async def _describe(address: str, channels: Channels) -> str:
    try:
        status = await ClusterStub(channels.get(address)).Status(StatusRequest(), timeout=ATTEMPT_S)
    except grpc.aio.AioRpcError:
        return await channels.explain_silence(address) or f"{address} does not answer"
    if not status.last_index:
        return f"{address} belongs to no cluster yet; bootstrap it, or add it to a cluster"
    return f"{address} is a {status.role} and knows {status.leader_address or 'no leader'}"


async def read_any(
    addresses: Sequence[str],
    channels: Channels,
    call: Callable[[grpc.aio.Channel], Awaitable[T]],
    timeout_s: float,
) -> T:
    """The first successful result of ``call``, which is tried on one node after the other for ``timeout_s``.

    RefusedError if the request is at fault, so that all nodes would refuse it; NoLeaderError at the deadline.
    """
    deadline = asyncio.get_running_loop().time() + timeout_s
    attempt = 0
    told: grpc.aio.AioRpcError | None = None
    while True:
        address = addresses[attempt % len(addresses)]
        attempt += 1
        try:
            return await call(channels.get(address))
        except grpc.aio.AioRpcError as error:
            if not may_retry(error):
                raise refusal(error) from error
            # An error that a running node reports says more than that another node is down.
            told = error if told is None or _is_from_node(error) or not _is_from_node(told) else told
            if asyncio.get_running_loop().time() >= deadline:
                why = "" if _is_from_node(told) else await channels.explain_silence(address)
                raise NoLeaderError(f"no node could answer within {timeout_s:g} s: {why or told.details()}") from error
        if attempt % len(addresses) == 0:
            await pause()


def _is_from_node(error: grpc.aio.AioRpcError) -> bool:
    """Whether the status is from a node, not from gRPC."""
    return read_reason(error.trailing_metadata()) is not None
