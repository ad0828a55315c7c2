"""Feeds of the exchange that the gateway follows once for all its clients."""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Awaitable, Callable, Hashable, Iterable
from typing import Final, Generic, ParamSpec, TypeAlias, TypeVar

from matchengine.errors import MatchEngineError
from matchengine.web.api_errors import TIMEOUT, ApiError
from matchengine.web.frames import StreamEvents

logger = logging.getLogger(__name__)

#: How long a caller waits until a feed is where the exchange was when it asked.
_PATIENCE_S: Final = 10.0
#: Between two attempts to follow a cluster that does not answer.
_PAUSE_S: Final = 1.0
#: A feed that was not used for this time is given up when there is no room for another one.
_IDLE_S: Final = 60.0

#: Takes events at once; it must not block.
Subscriber: TypeAlias = Callable[[StreamEvents], None]

P = ParamSpec("P")
K = TypeVar("K", bound=Hashable)
F = TypeVar("F", bound="SharedFeed")


class SharedFeed(ABC):
    """Follows something of the exchange from :meth:`start` to :meth:`stop`, and tells its subscribers.

    ``sequence`` is how far it has come.
    """

    def __init__(self) -> None:
        self.sequence = 0
        self.used_s = 0.0
        self._subscribers: defaultdict[str, set[Subscriber]] = defaultdict(set)
        self._advanced = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    def start(self) -> None:
        """Begin to follow."""
        self._tasks = [asyncio.create_task(self._keep_up(job)) for job in self.jobs()]

    def jobs(self) -> list[Callable[[], Awaitable[None]]]:
        """The coroutines that run while the feed is followed; one that fails is started again."""
        return [self.follow]

    async def stop(self) -> None:
        """Follow no longer."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _keep_up(self, job: Callable[[], Awaitable[None]]) -> None:
        told: tuple[str, int] | None = None
        while True:
            try:
                await job()
            except (MatchEngineError, ApiError) as error:
                # A market that was delisted fails every second from now on.
                if told != (told := (str(error), self.sequence)):
                    logger.warning("%(feed)s is interrupted: %(why)s", {"feed": self, "why": error})
            except Exception:
                logger.exception("%(feed)s has failed, and begins again", {"feed": self})
            await asyncio.sleep(_PAUSE_S)

    @abstractmethod
    async def follow(self) -> None:
        """Follow behind ``sequence`` until the cluster fails."""

    # --- how far it is ---------------------------------------------------------------------

    @abstractmethod
    async def newest(self) -> int:
        """The sequence that the exchange has now."""

    def advance(self, sequence: int) -> None:
        """Note the sequence that the feed has reached, and wake the callers that wait for it."""
        self.sequence = sequence
        self._advanced.set()
        self._advanced = asyncio.Event()

    async def catch_up(self) -> None:
        """Wait until the feed has everything that the exchange has done before this call."""
        self.used_s = asyncio.get_running_loop().time()
        newest = await self.newest()
        try:
            async with asyncio.timeout(_PATIENCE_S):
                while self.sequence < newest:
                    await self._advanced.wait()
        except TimeoutError:
            raise ApiError(*TIMEOUT) from None

    # --- subscribers -----------------------------------------------------------------------

    def subscribe(self, stream: str, subscriber: Subscriber) -> None:
        """Tell ``subscriber`` all events of a stream from now on."""
        self._subscribers[stream].add(subscriber)

    def unsubscribe(self, stream: str, subscriber: Subscriber) -> None:
        """Tell it no more."""
        self._subscribers[stream].discard(subscriber)
        if not self._subscribers[stream]:
            del self._subscribers[stream]

    @property
    def streams(self) -> list[str]:
        """Those that have subscribers."""
        return list(self._subscribers)

    def publish(self, stream: str, event: Callable[P, object], *args: P.args, **kwargs: P.kwargs) -> None:
        """Tell all subscribers of a stream ``event(...)``, which is made and encoded once, or not at all."""
        if stream in self._subscribers:
            self.publish_all(stream, [event(*args, **kwargs)])

    def publish_all(self, stream: str, events: Iterable[object]) -> None:
        """Tell several events with one call of each subscriber; without subscribers, ``events`` is not read."""
        subscribers = self._subscribers.get(stream)
        if subscribers and (encoded := StreamEvents(events)).texts:
            for subscriber in tuple(subscribers):
                subscriber(encoded)


class SharedFeeds(Generic[K, F]):
    """At most ``most`` feeds of one kind, which ``make`` makes when they are wanted."""

    def __init__(self, make: Callable[[K], F], most: int) -> None:
        self._make = make
        self._most = most
        self._feeds: dict[K, F] = {}
        self._stopping: set[asyncio.Task[None]] = set()

    def get(self, key: K) -> F:
        """The running feed for ``key``; ApiError if there is no room for it."""
        now_s = asyncio.get_running_loop().time()
        feed = self._feeds.get(key)
        if feed is None:
            if len(self._feeds) >= self._most:
                self._make_room(now_s)
            feed = self._feeds[key] = self._make(key)
            feed.start()
        feed.used_s = now_s
        return feed

    def _make_room(self, now_s: float) -> None:
        idle = [(feed.used_s, key) for key, feed in self._feeds.items() if not feed.streams]
        used_s, key = min(idle, default=(now_s, None), key=lambda found: found[0])
        if key is None or now_s - used_s < _IDLE_S:
            raise ApiError(-1008, "Server is currently overloaded with other requests. Please try again.", 503)
        stopping = asyncio.create_task(self._feeds.pop(key).stop())
        self._stopping.add(stopping)
        stopping.add_done_callback(self._stopping.discard)

    async def close(self) -> None:
        """Stop all of them."""
        await asyncio.gather(*(feed.stop() for feed in self._feeds.values()), *self._stopping)
