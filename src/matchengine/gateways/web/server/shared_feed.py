"""Feeds of the exchange that the gateway follows once for all its clients.

Rules of this file.  Silence means that nothing has happened: whenever a job of a feed fails, the subscribers are told
why.  A reader moves from node to node by itself, and fails only when it is cut off or behind for its timeout, so a
failover interrupts nobody.
"""

import asyncio
import logging
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator
from contextlib import contextmanager
from typing import Final

import msgspec

from matchengine.errors import ForbiddenError, MatchEngineError, NoLeaderError, RefusedError, WrongClusterError
from matchengine.gateways.web.server.api_errors import TIMEOUT, ApiError
from matchengine.gateways.web.server.connection import text_frames
from matchengine.venue.client.journal_queries import no_longer_kept

logger = logging.getLogger(__name__)

#: How long a caller waits until a feed is where the exchange was when it asked.
_TIMEOUT_S: Final = 10.0
#: A feed that is known to be behind, and does not advance for this time, goes on at another node.
_STALLED_S: Final = 1.0
#: Between two attempts to follow a cluster that does not answer.
_PAUSE_S: Final = 1.0
#: A feed that is not used ends after this time.  Clients that come and go have it begun at most so often.
_LINGER_S: Final = 2.0
#: It stays this many times as long as a caller has waited for it, because a large book costs a node much to send.
_LINGER_FACTOR: Final = 100
MAX_LINGER_S: Final = 60.0
#: The sequence of a feed that has yet to learn where the exchange is.
NOT_BEGUN: Final = -1
ANOTHER_CLUSTER: Final = "the nodes answer for another cluster"
NO_CLUSTER: Final = "the cluster does not answer"


class StreamEvents:
    """Events of one stream as JSON, encoded once for all subscribers.

    ``gap`` is a text for clients if events are missing at this place.
    """

    def __init__(self, events: Iterable[object], gap: str = "") -> None:
        self.gap = gap
        self.texts = [msgspec.json.encode(event) for event in events]
        self._frames: dict[str, bytes] = {}

    def frames(self, opening: str = "") -> bytes:
        """The events as messages; with an ``opening``, each is the last value of an object that begins with it."""
        if opening not in self._frames:
            start = opening.encode()
            end = b"}" if opening else b""
            self._frames[opening] = text_frames(start + text + end for text in self.texts)
        return self._frames[opening]


#: Takes events at once; it must not block.
type Subscriber = Callable[[StreamEvents], None]


class SharedFeed(ABC):
    """Follows something of the exchange from :meth:`start` to :meth:`stop`, and tells its subscribers.

    ``sequence`` is how far it has come.  A subscription is confirmed behind :meth:`catch_up`, so that it misses nothing
    that happens after the confirmation.
    """

    #: For how long it stays at least after its last use.
    min_linger_s = 0.0
    #: Whether :meth:`follow` reads the exchange in intervals, instead of subscribing to it.
    is_polled = False

    def __init__(self, sequence: int = 0) -> None:
        self.sequence = sequence
        self.used_s = 0.0
        #: The longest time for which a caller has waited until it had caught up.
        self.waited_s = 0.0
        self._subscribers: defaultdict[str, set[Subscriber]] = defaultdict(set)
        self._advanced = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._has_stopped = False
        #: Ends the present attempt to follow when it expires.
        self._attempt: asyncio.Timeout | None = None
        self._stalled_s = _STALLED_S
        #: Callers that are inside :meth:`kept_running`.
        self._callers = 0

    def start(self) -> None:
        """Begin to follow."""
        self._tasks = [asyncio.create_task(self._keep_up(job)) for job in (self._follow_any_node, *self.jobs())]

    def start_stepped(self) -> None:
        """Begin to follow, but do nothing in intervals of real time: :meth:`flush` tells what the jobs would."""
        if not self.is_polled:
            self._tasks = [asyncio.create_task(self._keep_up(self._follow_any_node))]

    def jobs(self) -> list[Callable[[], Awaitable[None]]]:
        """The coroutines that run beside :meth:`follow`; one that fails interrupts all streams, and starts again."""
        return []

    async def stop(self) -> None:
        """Follow no longer; callers that wait get ApiError."""
        self._has_stopped = True
        self._advanced.set()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks = []  # a cancelled task keeps its frames, which refer to this feed

    async def _keep_up(self, job: Callable[[], Awaitable[None]]) -> None:
        told: tuple[str, int] | None = None
        while True:
            try:
                await job()
            except (MatchEngineError, ApiError) as error:
                self.interrupt(self._reason_for(error))
                # A market that was delisted fails every second from now on.
                if told != (told := (str(error), self.sequence)):
                    logger.warning("%(feed)s is interrupted: %(why)s", {"feed": self, "why": error})
            except Exception as error:
                self.interrupt(self._reason_for(error))
                logger.exception("%(feed)s has failed, and begins again", {"feed": self})
            await asyncio.sleep(_PAUSE_S)

    def _reason_for(self, error: Exception) -> str:
        """What subscribers are told of a failure."""
        match error:
            case ForbiddenError():
                return self.not_granted
            case WrongClusterError():
                return ANOTHER_CLUSTER
            case NoLeaderError():
                return NO_CLUSTER
            case RefusedError():
                return f"{self} has ended: {error}"
            case _:
                return f"{self} has failed"

    @property
    def not_granted(self) -> str:
        """The reason that subscribers get if a node refuses the feed for lack of a grant."""
        return f"{self} is not granted"

    async def _follow_any_node(self) -> None:
        """Follow again whenever an attempt is given up; each new stream of a reader begins at the next node."""
        while True:
            try:
                async with asyncio.timeout(None) as self._attempt:
                    return await self.follow()
            except TimeoutError:
                logger.info("%(feed)s subscribes again", {"feed": self})
            finally:
                self._attempt = None

    def follow_again(self) -> None:
        """Give up the present attempt to follow, and begin another one."""
        if self._attempt is not None:
            self._attempt.reschedule(0)
            self._attempt = None

    @abstractmethod
    async def follow(self) -> None:
        """Follow behind ``sequence`` until the cluster fails."""

    # --- how far it is ---------------------------------------------------------------------

    async def newest(self) -> int:
        """The sequence that the exchange has now; a feed without sequences stays at its first."""
        return self.sequence

    def advance(self, sequence: int) -> None:
        """Note the sequence that the feed has reached, and wake the callers that wait for it."""
        if sequence > self.sequence:
            self._stalled_s = _STALLED_S
        self.sequence = sequence
        self._advanced.set()
        self._advanced = asyncio.Event()

    async def catch_up(self) -> None:
        """Wait until the feed has all that the exchange has done before this call; ApiError if that takes too long."""
        with self.kept_running():
            await self._reach(await self.newest())

    @contextmanager
    def kept_running(self) -> Iterator[None]:
        """Count as a use of the feed, so that it does not end while the caller waits."""
        self._callers += 1
        try:
            yield
        finally:
            self._callers -= 1

    async def flush(self) -> None:  # noqa: B027 - most events are told as they come
        """Tell now what would be told after the next pause, or at the next tick."""

    async def _reach(self, newest: int) -> None:
        began_s = time.monotonic()
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                while not self._has_stopped and self.sequence < newest:
                    await self._advance_or_move()
        except TimeoutError:
            # The reader cannot notice this lag if callers that wait keep making the feed begin again.
            self.interrupt(NO_CLUSTER)
            raise ApiError(*TIMEOUT) from None
        finally:
            self.waited_s = max(self.waited_s, time.monotonic() - began_s)
        if self._has_stopped:
            raise ApiError(*TIMEOUT, detail=f"{self} has ended")

    async def _advance_or_move(self) -> None:
        """Wait for news that are known to exist.  The stream cannot tell so soon whether its node hangs or is quiet."""
        attempt = self._attempt
        try:
            async with asyncio.timeout(self._stalled_s):
                await self._advanced.wait()
        except TimeoutError:
            if attempt is not None and attempt is self._attempt:
                self.follow_again()
                # Nodes that are only slow have to get enough time in the end.
                self._stalled_s *= 2

    # --- subscribers -----------------------------------------------------------------------

    async def prepare(self, stream: str) -> None:  # noqa: ARG002 - for subclasses
        """Wait until a subscription to a stream can be confirmed."""
        await self.catch_up()

    def subscribe(self, stream: str, subscriber: Subscriber) -> None:
        """Tell ``subscriber`` all events of a stream from now on."""
        self._subscribers[stream].add(subscriber)
        self.welcome(stream, subscriber)

    def welcome(self, stream: str, subscriber: Subscriber) -> None:  # noqa: B027 - most streams have only news
        """Tell a new subscriber the present state, if the stream has one."""

    def unsubscribe(self, stream: str, subscriber: Subscriber) -> None:
        """Tell it no more."""
        self._subscribers[stream].discard(subscriber)
        if not self._subscribers[stream]:
            del self._subscribers[stream]

    @property
    def streams(self) -> list[str]:
        """Those that have subscribers."""
        return list(self._subscribers)

    @property
    def is_in_use(self) -> bool:
        """Whether it has subscribers, or a caller waits for it."""
        return bool(self._subscribers or self._callers)

    def publish[**P](self, stream: str, event: Callable[P, object], *args: P.args, **kwargs: P.kwargs) -> None:
        """Tell all subscribers of a stream ``event(...)``, which is made and encoded once, or not at all."""
        if stream in self._subscribers:
            self.publish_all(stream, [event(*args, **kwargs)])

    def publish_all(self, stream: str, events: Iterable[object]) -> None:
        """Tell several events with one call of each subscriber; without subscribers, ``events`` is not read."""
        subscribers = self._subscribers.get(stream)
        if subscribers and (encoded := StreamEvents(events)).texts:
            for subscriber in tuple(subscribers):
                subscriber(encoded)

    def tell_gap(self, complete_since: int) -> None:
        """Log that no node keeps the next events, and tell all subscribers."""
        reason = str(no_longer_kept(str(self), complete_since))
        logger.warning("%(gap)s", {"gap": reason})
        self.interrupt(reason)

    def interrupt(self, reason: str, stream: str = "") -> None:
        """Tell the subscribers of a stream, by default of all, that they miss events from here on."""
        gap = StreamEvents([], reason)
        for subscriber in [each for name in self.streams if stream in ("", name) for each in self._subscribers[name]]:
            subscriber(gap)


class SharedFeeds[K: Hashable, F: SharedFeed]:
    """At most ``most`` feeds of one kind, which ``make`` makes when they are wanted.  Unused ones end."""

    def __init__(self, make: Callable[[K], F], most: int) -> None:
        self._make = make
        self._most = most
        #: Whether new feeds begin with :meth:`SharedFeed.start_stepped`.
        self.is_stepped = False
        self._feeds: dict[K, F] = {}
        self._stopping: set[asyncio.Task[None]] = set()

    def __len__(self) -> int:
        return len(self._feeds)

    def __iter__(self) -> Iterator[F]:
        return iter([*self._feeds.values()])

    def streams(self) -> list[tuple[K, str]]:
        """The feed's key and the name of each stream that has subscribers."""
        return [(key, stream) for key, feed in self._feeds.items() for stream in feed.streams]

    def find(self, key: K) -> F | None:
        """The feed for ``key`` if it is running; this does not count as a use."""
        return self._feeds.get(key)

    def get(self, key: K) -> F:
        """The running feed for ``key``; ApiError if there is no room for it."""
        loop = asyncio.get_running_loop()
        feed = self._feeds.get(key)
        if feed is None:
            if len(self._feeds) >= self._most:
                raise ApiError(-1008, "Server is currently overloaded with other requests. Please try again.", 503)
            feed = self._feeds[key] = self._make(key)
            if self.is_stepped:
                feed.start_stepped()
            else:
                feed.start()
            loop.call_later(_LINGER_S, self._end_if_unused, key, feed)
        feed.used_s = loop.time()
        return feed

    def _end_if_unused(self, key: K, feed: F) -> None:
        if self._feeds.get(key) is not feed:
            return
        loop = asyncio.get_running_loop()
        linger_s = min(max(_LINGER_S, feed.min_linger_s, _LINGER_FACTOR * feed.waited_s), MAX_LINGER_S)
        if feed.is_in_use or loop.time() - feed.used_s < linger_s:
            loop.call_later(_LINGER_S, self._end_if_unused, key, feed)
        else:
            self._end(key)

    def _end(self, key: K) -> None:
        stopping = asyncio.create_task(self._feeds.pop(key).stop())
        self._stopping.add(stopping)
        stopping.add_done_callback(self._stopping.discard)

    async def close(self, reason: str) -> None:
        """Stop all of them, and tell their subscribers the ``reason``."""
        for key, feed in list(self._feeds.items()):
            feed.interrupt(reason)
            self._end(key)
        await asyncio.gather(*self._stopping)
