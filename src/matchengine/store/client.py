"""The store's client: keys, watches, leases that are kept alive, locks and elections.

Rules of this file.  The client counts a lease's time from before it sends a command, and the cluster from when it has
received it, so the client doubts a lease before the cluster ends it.  The client cannot tell a cluster that pauses from
one that it does not reach, so a program that asks during a doubt is told that the lease is lost.  The program may act
on that, so such a lease stays lost and is not renewed.  Any other lease is renewed until the cluster has ended it.

Commands reach the session through three lanes: writes, the commands of callers that wait for a lease, and the renewals
of held leases.  Each lane keeps its order and admits few commands at a time, so a full lane hardly delays the others.
"""

# ruff: noqa: SLF001 - a client and its leases work together

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from operator import index
from os import PathLike
from time import monotonic
from typing import Any, Final, Self, SupportsIndex
from uuid import uuid4

from matchengine import Leases, MachineClient, MatchEngineError, SessionExpiredError, StoppedError, UnknownOutcomeError
from matchengine.store.machine import (
    Acquire,
    Command,
    Delete,
    DeletePrefix,
    Grant,
    Holder,
    KeepAlive,
    KeyValue,
    Put,
    Release,
    Revoke,
    Store,
)
from matchengine.store.waiters import Waiters

TTL_S: Final = 10.0
TIMEOUT_S: Final = 10.0
#: How many calls a lane admits at a time: enough to fill the default window of a session.
_LANE_WIDTH: Final = 64
#: How long a caller that was cancelled or has lost its lease waits for the cleanup.  The cluster may be unreachable.
_SHORT_WAIT_S: Final = 1.0


class Lease:
    """A lease that its client keeps alive.  Pass it, or its ``id``, as ``lease`` or as ``fence``."""

    def __init__(self, store: StoreClient, command: Grant | Acquire) -> None:
        self.id = 0
        self._store = store
        self._command = command
        self._ttl_s = command.ttl_ms / 1000
        self._deadline_s = monotonic() + self._ttl_s
        self._is_held = False
        #: A plain flag beside the event, because the blocking client asks from other threads.
        self._is_lost = False
        self._ended = asyncio.Event()
        self._renewing: asyncio.Task[None] | None = None

    def __index__(self) -> int:
        return self.id

    @property
    def token(self) -> int:
        """The fencing token of a lock or an election: the lease's id, which is larger for each later holder."""
        return self.id

    @property
    def is_lost(self) -> bool:
        """Whether the lease has ended, or may have ended because no renewal was confirmed within its time to live.

        Once this has returned True, the lease is no longer renewed.
        """
        if self._ended.is_set() or self._is_in_doubt:
            self._is_lost = True
        return self._is_lost

    @property
    def _is_in_doubt(self) -> bool:
        return monotonic() >= self._deadline_s

    async def wait_lost(self, timeout_s: float | None = None) -> bool:
        """Wait until the lease is lost or ``timeout_s`` has passed, and return :attr:`is_lost`."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not self.is_lost:
                    with suppress(TimeoutError):
                        async with asyncio.timeout(self._deadline_s - monotonic()):
                            await self._ended.wait()
        return self.is_lost

    async def resign(self) -> None:
        """End the lease now, as leaving its block does.  If the cluster is unreachable, the lease expires instead."""
        wait_s = _SHORT_WAIT_S if self.is_lost or _is_cancelled() else None
        self._ended.set()
        if self._renewing is not None:
            self._renewing.cancel()
        if self in self._store._leases:
            self._store._leases.remove(self)
            began = self._command
            end = Release(began.name, began.owner) if isinstance(began, Acquire) else Revoke(self.id)
            # The end follows the holder's writes, or an Acquire that is still in flight.
            lane = self._store._write_lane if self._is_held else self._store._waiting_lane
            await asyncio.wait([self._store._end(end, lane)], timeout=wait_s)

    async def _begin(self) -> asyncio.Task[None]:
        """Get the lease, and return the task that renews it until it is lost."""
        if self._store._is_closing:
            raise StoppedError("the client was closed")
        self._store._leases.add(self)
        self.id = await self._store._send(self._command, self._store._waiting_lane)
        self._renewing = asyncio.create_task(self._renew())
        self._renewing.add_done_callback(lambda _: self._ended.set())
        return self._renewing

    async def _renew(self) -> None:
        with suppress(MatchEngineError):
            while not self._is_lost:
                await asyncio.sleep(self._deadline_s - self._ttl_s * 2 / 3 - monotonic())
                if not self._is_lost:
                    await self._keep_alive()

    async def _keep_alive(self) -> None:
        sent_s = monotonic()
        lane = self._store._renewal_lane if self._is_held else self._store._waiting_lane
        try:
            is_renewed = await self._store._send(KeepAlive(self.id), lane)
        except UnknownOutcomeError:
            return  # a lease outlasts the timeout of one command
        except SessionExpiredError:
            # It also outlasts a session, but not in a doubt: a cluster that has lost entries may reuse the lease's id.
            self._is_lost = self._is_lost or self._is_in_doubt
            return
        if is_renewed:
            self._deadline_s = max(self._deadline_s, sent_s + self._ttl_s)
        else:
            self._is_lost = True

    async def _settle_doubt(self) -> None:
        """A caller that has waited through a pause must not begin with a lease that counts as lost."""
        if self._is_in_doubt:
            await self._keep_alive()


class StoreClient:
    """A client for nodes that run a :class:`Store`; see :class:`matchengine.Client` for arguments and errors.

    Instead of ``addresses`` and the other arguments, it takes a :class:`matchengine.MachineClient` of the store or of a
    subclass, such as ``node.client()``, which it opens and closes.  It connects at its first call, and after failures.

    Keys and values are strings; other types raise TypeError.  Reads are linearizable, and each write takes effect once.
    A write raises RejectedError if its key is empty or longer than 1,024 characters, its ``lease`` has ended, or its
    ``fence`` is not the token of a lock's current holder.
    """

    def __init__(
        self,
        addresses: str | Sequence[str] | MachineClient[Any, Any],
        *,
        name: str = "",
        timeout_s: float = TIMEOUT_S,
        tls: str | PathLike[str] = "",
    ) -> None:
        self._client: MachineClient[Any, Any]
        if not isinstance(addresses, MachineClient):
            self._client = MachineClient(Store, addresses, name=name, timeout_s=timeout_s, tls=tls)
        elif name or tls or timeout_s != TIMEOUT_S:
            raise TypeError(f"name, timeout_s, tls: {name!r}, {timeout_s}, {tls!r} must be given to the MachineClient")
        else:
            self._client = addresses
        self._write_lane = asyncio.Semaphore(_LANE_WIDTH)
        self._waiting_lane = asyncio.Semaphore(_LANE_WIDTH)
        self._renewal_lane = asyncio.Semaphore(_LANE_WIDTH)
        self._waiters: dict[str, Waiters] = {}
        self._leases: set[Lease] = set()
        self._endings: set[asyncio.Task[None]] = set()
        self._is_closing = False

    async def open(self) -> None:
        """Find the leader and open the session."""
        await self._client.open()

    async def close(self) -> None:
        """End this client's leases, and close the session and the connections."""
        self._is_closing = True
        try:
            await asyncio.gather(*(lease.resign() for lease in self._leases))
            await asyncio.gather(*self._endings)
        finally:
            with suppress(TimeoutError):
                async with asyncio.timeout(_SHORT_WAIT_S if _is_cancelled() else None):
                    await self._client.close()

    async def __aenter__(self) -> Self:
        await self._client.__aenter__()
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()

    async def apply(self, command: object) -> Any:
        """Send any command of the machine, such as one that a subclass adds, and return its result."""
        return await self._send(command, self._write_lane)

    async def _write(self, command: Command) -> int:
        result: int = await self.apply(command)
        return result

    async def _send(self, command: object, lane: asyncio.Semaphore) -> Any:
        timeout_s = self._client.timeout_s
        try:
            # The wait in a full lane counts towards the command's timeout.
            async with asyncio.timeout(timeout_s if lane.locked() else None), lane:
                await self._client.renew_session()
                return await self._client.apply(command)
        except TimeoutError:
            raise UnknownOutcomeError(f"no answer within {timeout_s:g} s; the command may still take effect") from None

    # --- keys ------------------------------------------------------------------------------

    async def get(self, key: str) -> KeyValue | None:
        """Return the key with its value and revision, or None if it does not exist."""
        _check_text(key=key)
        return await self._client.query(Store.get, key)

    async def get_prefix(self, prefix: str, *, after: str = "", limit: int | None = None) -> list[KeyValue]:
        """Return the keys that start with ``prefix``, in order.  For the next page, pass the last key as ``after``."""
        _check_text(prefix=prefix, after=after)
        return await self._client.query(Store.get_prefix, prefix, after, limit)

    async def put(
        self,
        key: str,
        value: str,
        *,
        lease: SupportsIndex | None = None,
        if_revision: int | None = None,
        fence: SupportsIndex | None = None,
    ) -> int:
        """Set a key and return its revision, or 0 if ``if_revision`` does not match.  It expires with ``lease``."""
        _check_text(key=key, value=value)
        return await self._write(Put(key, value, index(lease or 0), if_revision, _token(fence)))

    async def compare_and_set(
        self,
        key: str,
        expected: str | None,
        value: str,
        *,
        lease: SupportsIndex | None = None,
        fence: SupportsIndex | None = None,
    ) -> bool:
        """Set a key if its value is ``expected`` (None: if it does not exist), and return whether it was set."""
        _check_text(key=key, value=value, expected="" if expected is None else expected)
        if_revision = 0 if expected is None else None
        command = Put(key, value, index(lease or 0), if_revision, _token(fence), if_value=expected)
        return bool(await self._write(command))

    async def delete(self, key: str, *, if_revision: int | None = None, fence: SupportsIndex | None = None) -> bool:
        """Delete a key.  Returns False if it does not exist or ``if_revision`` does not match."""
        _check_text(key=key)
        return bool(await self._write(Delete(key, if_revision, _token(fence))))

    async def delete_prefix(self, prefix: str, *, fence: SupportsIndex | None = None) -> int:
        """Delete all keys that start with ``prefix``, which must not be empty, and return how many were deleted."""
        _check_text(prefix=prefix)
        return await self._write(DeletePrefix(prefix, _token(fence)))

    def watch(self, key: str) -> AsyncGenerator[KeyValue | None]:
        """Yield the result of :meth:`get` now and after each change.  Rapid changes may be merged into the last."""
        _check_text(key=key)
        return self._client.watch(Store.get, key)

    def watch_prefix(self, prefix: str) -> AsyncGenerator[list[KeyValue]]:
        """Yield the whole result of :meth:`get_prefix` now and after each change, like :meth:`watch`."""
        _check_text(prefix=prefix)
        return self._client.watch(Store.get_prefix, prefix)

    # --- leases ----------------------------------------------------------------------------

    async def grant(self, ttl_s: float) -> int:
        """Create a lease that expires after ``ttl_s`` and is not renewed, and return its id.

        Here and in the other methods, ``ttl_s`` must be between 0.1 seconds and 365 days, or ValueError is raised.
        """
        return await self._write(Grant(_ttl_ms(ttl_s)))

    async def revoke(self, lease: SupportsIndex) -> bool:
        """End any client's lease, deleting its keys and releasing its lock.  Returns False if it had already ended."""
        return bool(await self._write(Revoke(index(lease))))

    @asynccontextmanager
    async def lease(self, ttl_s: float = TTL_S) -> AsyncIterator[Lease]:
        """Hold a lease and renew it until the block ends.  If this process dies, it expires after ``ttl_s``."""
        lease = Lease(self, Grant(_ttl_ms(ttl_s)))
        try:
            await lease._begin()
            await lease._settle_doubt()
            lease._is_held = True
            yield lease
        finally:
            await lease.resign()

    def _end(self, command: Revoke | Release, lane: asyncio.Semaphore) -> asyncio.Task[None]:
        """Send the command in a task of its own, so that no cancellation of the caller can stop it."""

        async def send() -> None:
            with suppress(MatchEngineError):  # the lease expires instead
                try:
                    await self._send(command, lane)
                except SessionExpiredError:
                    await self._send(command, lane)  # in a new session; ending a lease twice does no harm

        ending = asyncio.create_task(send())
        self._endings.add(ending)
        ending.add_done_callback(self._endings.discard)
        return ending

    # --- locks and elections ---------------------------------------------------------------

    def lock(
        self, name: str, *, ttl_s: float = TTL_S, timeout_s: float | None = None
    ) -> AbstractAsyncContextManager[Lease]:
        """Acquire a lock, first come first served, and hold it until the block ends or its :class:`Lease` is lost.

        Raises TimeoutError after ``timeout_s``; with 0, it raises immediately if the lock is held.
        """
        return self.campaign(name, "", ttl_s=ttl_s, timeout_s=timeout_s)

    @asynccontextmanager
    async def campaign(
        self, name: str, value: str, *, ttl_s: float = TTL_S, timeout_s: float | None = None
    ) -> AsyncIterator[Lease]:
        """Wait to become the leader of an election, which is a :meth:`lock` whose holder announces ``value``."""
        _check_text(name=name, value=value)
        if timeout_s is not None and not timeout_s >= 0:
            raise ValueError(f"timeout_s: {timeout_s} is not at least 0; None waits without a limit")
        try:
            async with asyncio.timeout(timeout_s or None):
                lease = await self._acquire(name, value, _ttl_ms(ttl_s), may_wait=timeout_s != 0)
        except TimeoutError:
            raise TimeoutError(f"lock: {name!r} was not acquired within {timeout_s:g} s") from None
        try:
            yield lease
        finally:
            await lease.resign()

    async def holder(self, name: str) -> Holder | None:
        """Return the token and value of the lock's holder or the election's leader, or None."""
        _check_text(name=name)
        return await self._client.query(Store.holder, name)

    def observe(self, name: str) -> AsyncGenerator[Holder | None]:
        """Yield the result of :meth:`holder` now and after each change, like :meth:`watch`."""
        _check_text(name=name)
        return self._client.watch(Store.holder, name)

    async def _acquire(self, name: str, value: str, ttl_ms: int, *, may_wait: bool) -> Lease:
        """A lease that holds the lock.  A caller whose lease is lost while it waits joins the queue again."""
        while True:
            # Each attempt has its own owner, so that a late Release cannot end the next attempt.
            lease = Lease(self, Acquire(name, ttl_ms, value, uuid4().hex))
            try:
                renewing = await lease._begin()
                while (standing := await self._standing(lease)) == "waits" and may_wait:
                    await self._wait_for_turn(name, lease.id, renewing)
                if standing == "holds":
                    await lease._settle_doubt()
            except BaseException:
                await lease.resign()
                raise
            if standing == "holds" and not lease.is_lost:
                lease._is_held = True
                return lease
            await lease.resign()
            if not may_wait:
                raise TimeoutError

    async def _standing(self, lease: Lease) -> str:
        async with self._waiting_lane:
            return "ended" if lease._ended.is_set() else await self._client.query(Store.standing, lease.id)

    async def _wait_for_turn(self, name: str, token: int, renewing: asyncio.Task[None]) -> None:
        if name not in self._waiters:
            self._waiters[name] = Waiters(self.observe(name))
        waiters = self._waiters[name]
        try:
            await waiters.wait(token, renewing)
        finally:
            if not waiters:
                self._waiters.pop(name).close()


def _is_cancelled() -> bool:
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0


def _check_text(**fields: object) -> None:
    """JSON would turn bytes into a string in base64, without an error."""
    for name, value in fields.items():
        if not isinstance(value, str):
            raise TypeError(f"{name}: {value!r:.40} is {type(value).__name__}, not str")


def _token(fence: SupportsIndex | None) -> int | None:
    return None if fence is None else index(fence)


def _ttl_ms(ttl_s: float) -> int:
    if not Leases.MIN_TTL_MS <= ttl_s * 1000 <= Leases.MAX_TTL_MS:
        raise ValueError(f"ttl_s: {ttl_s} is not from {Leases.MIN_TTL_MS / 1000} to {Leases.MAX_TTL_MS // 1000}")
    return round(ttl_s * 1000)
