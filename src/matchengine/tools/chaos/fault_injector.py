"""Injects the scheduled faults into nodes, network and clients."""

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from itertools import product
from typing import Final

import grpc
import msgspec

from matchengine.cluster.processes import ChildProcess
from matchengine.errors import MatchEngineError
from matchengine.tools.chaos.bot_fleet import BotGateway
from matchengine.tools.chaos.clocks import HostClocks
from matchengine.tools.chaos.network import HostNetwork, NetworkHost, Shape
from matchengine.tools.chaos.nodes import TRAILING_ENTRIES, ChaosCluster, Place, occupied
from matchengine.tools.chaos.routes import Routes
from matchengine.tools.chaos.schedule import FaultKind, Lane, ScheduledFault
from matchengine.tools.chaos.subscribers import ChaosSubscribers
from matchengine.tools.chaos.traders import Trader, TradingProgress

_LEAST_VOTERS: Final = 3
#: In this time a reachable node receives enough commands to notice a full disk.
_FULL_S: Final = 15.0
#: For each step of a fault that has several.  Other faults may hinder it; then it is not counted.
_STEP_S: Final = 20.0
_POLL_S: Final = 0.1
#: If a fault has waited so long for the traders, the run has failed.
_STALL_S: Final = 90.0
_FULL_WORDS: Final = ("no space left", "enospc", "errno 28", "disk is full")
#: A slow link carries less than the feeds produce.  At lower rates, no message would arrive within a gateway's timeout.
_SLOW_BYTES_PER_S: Final = (800, 1_500, 2_000)
#: A FIX client's clock may differ from the gateway's by two minutes, so some of these jumps end no session.
_GATEWAY_JUMPS_S: Final = (-3_600, -30, -8, 8, 30, 3_600)
#: Of two voters that disagree, the one nearer to the log's newest stamp is believed.  So a clock is set back by much
#: more than the cluster ever stands still.
_NODE_JUMPS_S: Final = (-3_600, -600, 8, 3_600)


class FaultInjector:
    """``done`` counts the injected faults; ``problems`` lists failures that no fault explains."""

    def __init__(
        self,
        cluster: ChaosCluster,
        network: HostNetwork,
        traders: Sequence[Trader],
        subscribers: ChaosSubscribers,
        routes: Routes,
        gateways: Sequence[BotGateway],
        progress: TradingProgress,
        on_progress: Callable[[str], None],
    ) -> None:
        self.done = Counter[FaultKind]()
        self.full_disk_stops = 0
        self.problems: list[str] = []
        self._cluster = cluster
        self._network = network
        self._traders = traders
        self._subscribers = subscribers
        self._routes = routes
        self._gateways = gateways
        self._killed: ChildProcess | None = None
        self._progress = progress
        self._on_progress = on_progress

    async def run(self, lane: Lane, seed: int, stop: asyncio.Event, is_wanted: Callable[[FaultKind], bool]) -> None:
        """Inject the wanted faults of one lane until ``stop`` or a stall.  The last fault ends like every other."""
        for fault in lane.faults(seed):
            if not is_wanted(fault.kind):
                if await _stopped(stop, _POLL_S):
                    return
                continue
            ended_s = time.monotonic()
            if await _stopped(stop, fault.pause_s):
                return
            if not await self._until_trading(ended_s, stop):
                return
            await self._commit(fault)

    async def _until_trading(self, since_s: float, stop: asyncio.Event) -> bool:
        """Wait for a new acknowledgement, and until every trader has had one since ``since_s``.

        On a slow machine, faults would otherwise come faster than nodes and clients recover.  Returns False at
        ``stop``, and after a stall, which is a problem.
        """
        acknowledged = self._progress.acknowledged
        accounts = {trader.number for trader in self._traders}
        deadline_s = time.monotonic() + _STALL_S
        while not await _stopped(stop, _POLL_S):
            is_trading = self._progress.acknowledged > acknowledged
            waiting = accounts - self._progress.answered_since(since_s) if is_trading else accounts
            if not waiting:
                return True
            if time.monotonic() > deadline_s:
                self.problems.append(f"stall: no batch of traders {sorted(waiting)} was acknowledged in {_STALL_S:g} s")
                break
        return False

    async def watch(self, stop: asyncio.Event) -> None:
        """Report and restart nodes and programs that ended by themselves."""
        while not await _stopped(stop, _POLL_S):
            nodes = [place.process for place in self._cluster.places if place.is_expected_up]
            gateways = [gateway.process for gateway in self._gateways if gateway.is_expected_up]
            for process in (*nodes, *gateways, *self._routes.programs.values()):
                if process is not None and process is not self._killed and not process.running:
                    story = f"{process.id} ended by itself with code {process.exit_code}"
                    self.problems.append(f"{story}: {process.last_words()}")
                    self._on_progress(story)
                    process.start()

    # --- one fault -------------------------------------------------------------------------

    async def _commit(self, fault: ScheduledFault) -> None:
        acts = {
            FaultKind.KILL: self._kill,
            FaultKind.KILL_ALL: self._kill_all,
            FaultKind.ROLLING_RESTART: self._restart_in_turn,
            FaultKind.SNAPSHOT_INSTALL: self._leave_behind,
            FaultKind.PAUSE: self._pause,
            FaultKind.FULL_DISK: self._fill_disk,
            FaultKind.ISOLATE: self._cut,
            FaultKind.ISOLATE_FROM_NODES: self._cut,
            FaultKind.SPLIT: self._cut,
            FaultKind.ONE_WAY: self._cut,
            FaultKind.SLOW: self._shape,
            FaultKind.LOSSY: self._shape,
            FaultKind.TRANSFER: self._transfer,
            FaultKind.SNAPSHOT: self._snapshot,
            FaultKind.ADD: self._add,
            FaultKind.REMOVE: self._remove,
            FaultKind.DEMOTE: self._demote,
            FaultKind.READD: self._readd,
            FaultKind.CLIENT: self._restart_client,
            FaultKind.SUBSCRIBER: self._restart_subscriber,
            FaultKind.GATEWAY_CUT: self._cut_gateway,
            FaultKind.GATEWAY_BRIEF_CUT: self._cut_gateway,
            FaultKind.GATEWAY_PAUSE: self._pause_gateway,
            FaultKind.GATEWAY_STOP: self._stop_gateway,
            FaultKind.GATEWAY_SLOW_LINK: self._slow_gateway,
            FaultKind.GATEWAY_DEAD_CONNECTIONS: self._kill_connections,
            FaultKind.GATEWAY_SUSPENSION: self._pause_gateway,
            FaultKind.GATEWAY_CLOCK: self._set_gateway_clock,
            FaultKind.NODE_CLOCK: self._set_node_clock,
        }
        story = await acts.get(fault.kind, self._kill_program)(fault)
        if story:
            self.done[fault.kind] += 1
            self._on_progress(f"{fault.kind}: {story}")

    async def _choose(self, fault: ScheduledFault, *, of: Iterable[Place] | None = None) -> Place | None:
        """A node without another fault, in half of the cases the leader; None if there is none."""
        places = self._cluster.inhabited if of is None else of
        free = [place for place in places if place.process is not None and not place.is_busy]
        if free and fault.dice[0] < 0.5:
            try:
                leader = await self._cluster.leader(0.5)
            except MatchEngineError:
                leader = ""
            for place in free:
                if place.address == leader and not place.is_busy:
                    return place
        free = [place for place in free if not place.is_busy]
        return _pick(free, fault.dice[1]) if free else None

    # --- processes -------------------------------------------------------------------------

    async def _kill(self, fault: ScheduledFault) -> str:
        place = await self._choose(fault)
        if place is None:
            return ""
        async with occupied(place):
            place.kill()
            await asyncio.sleep(fault.hold_s)
            place.start()
        return place.node_id

    async def _kill_all(self, fault: ScheduledFault) -> str:
        victims = [place for place in self._cluster.inhabited if not place.is_busy]
        for place in victims:
            place.is_busy = True
            place.kill()
        try:
            await asyncio.sleep(fault.hold_s / 4)
        finally:
            for place in victims:
                place.start()
                place.is_busy = False
        return " ".join(place.node_id for place in victims)

    async def _restart_in_turn(self, _fault: ScheduledFault) -> str:
        """Restart all nodes as for an upgrade: with SIGTERM, each when the one before has no lag, the leader last."""
        leader = ""
        with contextlib.suppress(MatchEngineError):
            leader = await self._cluster.leader()
        restarted = []
        for place in sorted(self._cluster.inhabited, key=lambda place: place.address == leader):
            if not await _soon(partial(_is_free, place)):
                return ""
            if place.process is not None:
                restarted.append(place.node_id)
                if not await self._restart(place, place.process):
                    return ""
        return " ".join(restarted)

    async def _restart(self, place: Place, process: ChildProcess) -> bool:
        async with occupied(place):
            # A node that is only starting has no handler for the signal yet.
            if not await _soon(partial(self._cluster.has_applied, place, 0)):
                return False
            place.terminate()
            await self._check_stop(process)
            place.kill()
            place.start()
            return await _soon(partial(self._cluster.has_applied, place, await self._cluster.last_index()))

    async def _check_stop(self, process: ChildProcess) -> None:
        """Wait for the end of a process that has got SIGTERM."""
        if not await _ended(process, _STEP_S) or process.exit_code:
            story = f"{process.id} did not stop well at SIGTERM: code {process.exit_code}"
            self.problems.append(f"{story}: {process.last_words()}")

    async def _leave_behind(self, fault: ScheduledFault) -> str:
        """Keep a node away until no other has the entries that it needs, and see it catch up all the same."""
        place = await self._choose(fault)
        if place is None:
            return ""
        async with occupied(place):
            place.kill()
            try:
                await asyncio.sleep(fault.hold_s)
                # The node cannot have any committed entry that is behind the log of a later leader.
                needed = await self._cluster.last_index() + 1
                is_behind = needed > 1 and await _soon(partial(self._compact_others, place, needed))
            finally:
                place.start()
            is_installed = is_behind and await _soon(partial(self._cluster.has_applied, place, needed))
        return f"{place.node_id}, without entry {needed}" if is_installed else ""

    async def _compact_others(self, place: Place, index: int) -> bool:
        """Whether the logs of all other nodes begin behind ``index``; one that does not takes a snapshot."""
        for other in self._cluster.inhabited:
            if other is not place:
                status = await self._cluster.status(other)
                if status is None or status.applied_index <= index + TRAILING_ENTRIES:
                    return False
                if status.first_index <= index:
                    with contextlib.suppress(grpc.aio.AioRpcError, MatchEngineError):
                        await self._cluster.admin.snapshot(other.address)
                    return False
        return True

    async def _pause(self, fault: ScheduledFault) -> str:
        place = await self._choose(fault)
        if place is None or place.process is None:
            return ""
        async with occupied(place):
            place.process.freeze()
            try:
                await asyncio.sleep(fault.hold_s)
            finally:
                place.process.thaw()
        return f"{place.node_id} for {fault.hold_s:.1f} s"

    async def _fill_disk(self, fault: ScheduledFault) -> str:
        """Fill the disk.  The node has to stop and give the reason, and to start again when space is free."""
        place = await self._choose(fault)
        if place is None or place.process is None:
            return ""
        async with occupied(place):
            place.is_expected_up = False
            place.disk.fill()
            try:
                stopped = await _ended(place.process, _FULL_S)
                if stopped:
                    self._check_full_disk_stop(place)
                    await asyncio.sleep(fault.hold_s / 4)
            finally:
                place.kill()  # it may still notice the full disk
                place.disk.free()
                place.start()
        return f"{place.node_id} {'stopped' if stopped else 'wrote nothing'}"

    def _check_full_disk_stop(self, place: Place) -> None:
        self.full_disk_stops += 1
        assert place.process is not None
        words = place.process.last_words()
        if place.process.exit_code != 1 or not any(word in words.lower() for word in _FULL_WORDS):
            code = place.process.exit_code
            self.problems.append(f"{place.node_id} did not stop clearly at a full disk: code {code}: {words}")

    async def _set_node_clock(self, fault: ScheduledFault) -> str:
        """The node stays free for other faults, so it may also start with a wrong clock."""
        place = await self._choose(fault)
        if place is None:
            return ""
        return f"{place.name} {await _jump(place.clocks, _pick(_NODE_JUMPS_S, fault.dice[2]), fault.hold_s)}"

    # --- network ---------------------------------------------------------------------------

    async def _cut(self, fault: ScheduledFault) -> str:
        place = await self._choose(fault)
        if place is None:
            return ""
        nodes = [each.host for each in self._cluster.places]
        rest = [host for host in nodes if host is not place.host]
        directions = set(product([place.host], rest))
        if fault.kind is FaultKind.SPLIT:
            with_it = rest[: max(1, int(fault.dice[2] * (len(rest) - 1)))]
            directions = set(product([place.host, *with_it], [host for host in rest if host not in with_it]))
        if fault.kind is FaultKind.ONE_WAY:
            if fault.dice[2] < 0.5:
                directions = {(b, a) for a, b in directions}
        else:
            directions |= {(b, a) for a, b in directions}
        if fault.kind is FaultKind.ISOLATE:
            directions |= _both_ways(place.host, [self._network.clients, *self._network.gateways])
        await self._while_cut(directions, fault.hold_s)
        return f"{place.name} for {fault.hold_s:.1f} s"

    async def _while_cut(self, directions: set[tuple[NetworkHost, NetworkHost]], hold_s: float) -> None:
        await asyncio.to_thread(self._network.cut, directions)
        try:
            await asyncio.sleep(hold_s)
        finally:
            await asyncio.to_thread(self._network.mend, directions)

    async def _shape(self, fault: ScheduledFault) -> str:
        """Delay or drop the frames of one node, or of all."""
        place = await self._choose(fault)
        if place is None:
            return ""
        slow = fault.kind is FaultKind.SLOW
        delay = 5 + fault.dice[2] * 60
        shape = Shape(delay, delay / 2, 0.0) if slow else Shape(0.5, 0.0, 0.01 + fault.dice[2] * 0.14)
        hosts = [place.host] if fault.dice[3] < 0.6 else [each.host for each in self._cluster.places]
        for host in hosts:
            self._network.shape(host, shape)
        try:
            await asyncio.sleep(fault.hold_s)
        finally:
            for host in hosts:
                self._network.shape(host, None)
        how = f"{shape.delay_ms:.0f} +- {shape.jitter_ms:.0f} ms" if slow else f"{shape.loss:.0%}"
        return f"{place.name if len(hosts) == 1 else 'all nodes'}, {how}, for {fault.hold_s:.1f} s"

    # --- the operator ----------------------------------------------------------------------

    async def _transfer(self, _fault: ScheduledFault) -> str:
        done = await self._cluster.change(self._cluster.admin.transfer_leadership)
        return "done" if done else ""

    async def _snapshot(self, fault: ScheduledFault) -> str:
        place = await self._choose(fault)
        if place is None:
            return ""
        async with occupied(place):
            done = await self._cluster.change(lambda _: self._cluster.admin.snapshot(place.address))
        return place.node_id if done else ""

    async def _add(self, _fault: ScheduledFault) -> str:
        """Add a new node in an empty place."""
        empty = [place for place in self._cluster.places if place.process is None]
        if not empty:
            return ""
        place = empty[0]
        async with occupied(place):
            place.move_in()
            done = await self._join(place)
        return place.node_id if done else ""

    async def _remove(self, fault: ScheduledFault) -> str:
        """Remove a voter; enough voters remain to tolerate another failure."""
        place = await self._leaving(fault)
        if place is None:
            return ""
        name = place.node_id
        async with occupied(place):
            done = await self._leave(place)
        return name if done else ""

    async def _demote(self, fault: ScheduledFault) -> str:
        place = await self._leaving(fault)
        if place is None:
            return ""
        async with occupied(place):
            done = await self._cluster.change(lambda leader: self._cluster.admin.demote_voter(leader, place.node_id))
            await asyncio.sleep(fault.hold_s)
            await self._join(place)
        return place.node_id if done else ""

    async def _readd(self, fault: ScheduledFault) -> str:
        """Lose a disk: remove the node, and add it again, empty, under a new id."""
        place = await self._leaving(fault)
        if place is None:
            return ""
        before = place.node_id
        async with occupied(place):
            if not await self._leave(place):
                return ""
            place.move_in()
            done = await self._join(place)
        return f"{before}, as {place.node_id}" if done else ""

    async def _leaving(self, fault: ScheduledFault) -> Place | None:
        """A voter that may be removed, after adding one if there are too few; None if that is not possible."""
        try:
            if len(await self._cluster.voters()) <= _LEAST_VOTERS:
                await self._commit(msgspec.structs.replace(fault, kind=FaultKind.ADD))
            voters = await self._cluster.voters()
        except Exception:  # noqa: BLE001 - without an answer of the leader, no voter may be removed
            return None
        return await self._choose(fault, of=voters) if len(voters) > _LEAST_VOTERS else None

    async def _join(self, place: Place) -> bool:
        admin = self._cluster.admin
        return await self._cluster.change(lambda leader: admin.add_voter(leader, place.node_id, place.address))

    async def _leave(self, place: Place) -> bool:
        """Remove the node, and delete its data only when the removal is certain: a voter must not forget its vote."""
        admin = self._cluster.admin

        async def is_dispensable() -> bool:
            """The manual forbids to remove the last node that has a part of the journal."""
            others = [other for other in self._cluster.inhabited if other is not place]
            return any(await asyncio.gather(*map(self._cluster.has_whole_journal, others)))

        if not await _soon(is_dispensable):
            return False
        if not await self._cluster.change(lambda leader: admin.remove_server(leader, place.node_id)):
            return False
        place.move_out()
        return True

    # --- clients ---------------------------------------------------------------------------

    async def _restart_client(self, fault: ScheduledFault) -> str:
        trader = _pick(self._traders, fault.dice[0])
        trader.restart()
        return f"trader {trader.number}"

    async def _restart_subscriber(self, fault: ScheduledFault) -> str:
        account = _pick(self._traders, fault.dice[0]).number
        self._subscribers.restart(account, fault.hold_s)
        return f"of account {account}"

    async def _kill_program(self, fault: ScheduledFault) -> str:
        program = self._routes.programs.get(fault.kind)
        if program is None or not await _soon(partial(self._routes.is_ready_for, fault.kind), _STALL_S):
            return ""
        self._killed = program
        program.kill()
        await asyncio.sleep(fault.hold_s)
        program.start()
        self._killed = None
        return f"for {fault.hold_s:.1f} s"

    # --- the bots' gateways ----------------------------------------------------------------

    async def _serving_gateway(self, fault: ScheduledFault) -> BotGateway | None:
        """A gateway whose bot is connected: one that is only starting has no client to mislead."""
        if not self._gateways:
            return None
        gateway = _pick(self._gateways, fault.dice[0])
        return gateway if await _soon(gateway.is_serving) else None

    async def _cut_gateway(self, fault: ScheduledFault) -> str:
        """Drop the frames between a gateway and all nodes.  Its clients still reach it."""
        gateway = await self._serving_gateway(fault)
        if gateway is None:
            return ""
        hold_s = fault.hold_s if fault.kind is FaultKind.GATEWAY_CUT else _briefly(fault)
        await self._while_cut(_both_ways(gateway.host, self._network.hosts), hold_s)
        return f"{gateway.process.id} for {hold_s:.1f} s"

    async def _slow_gateway(self, fault: ScheduledFault) -> str:
        gateway = await self._serving_gateway(fault)
        if gateway is None:
            return ""
        bytes_per_s = _pick(_SLOW_BYTES_PER_S, fault.dice[2])
        self._network.throttle(gateway.host, bytes_per_s)
        try:
            await asyncio.sleep(_at_length(fault))
        finally:
            self._network.throttle(gateway.host, None)
        return f"{gateway.process.id}, {bytes_per_s} bytes a second, for {_at_length(fault):.1f} s"

    async def _kill_connections(self, fault: ScheduledFault) -> str:
        """Nothing reverts this fault: the gateway has to make new connections."""
        gateway = await self._serving_gateway(fault)
        if gateway is None:
            return ""
        killed = await asyncio.to_thread(self._network.kill_connections, gateway.host)
        if not killed:
            return ""
        await gateway.bot.expect_recovery(_at_length(fault))
        return f"{killed} of {gateway.process.id}"

    async def _set_gateway_clock(self, fault: ScheduledFault) -> str:
        gateway = await self._serving_gateway(fault)
        if gateway is None:
            return ""
        story = await _jump(gateway.clocks, _pick(_GATEWAY_JUMPS_S, fault.dice[2]), _briefly(fault))
        return f"{gateway.process.id} {story}"

    async def _pause_gateway(self, fault: ScheduledFault) -> str:
        """SIGSTOP.  In a suspension, the monotonic clock stands too."""
        gateway = await self._serving_gateway(fault)
        if gateway is None:
            return ""
        gateway.process.freeze()
        frozen_s = time.monotonic()
        try:
            await asyncio.sleep(_briefly(fault))
            if fault.kind is FaultKind.GATEWAY_SUSPENSION:
                gateway.clocks.omit(time.monotonic() - frozen_s)
        finally:
            gateway.process.thaw()
        return f"{gateway.process.id} for {_briefly(fault):.1f} s"

    async def _stop_gateway(self, fault: ScheduledFault) -> str:
        gateway = await self._serving_gateway(fault)
        if gateway is None:
            return ""
        gateway.is_expected_up = False
        gateway.process.terminate()
        await self._check_stop(gateway.process)
        gateway.process.kill()
        gateway.start()
        return gateway.process.id


def _briefly(fault: ScheduledFault) -> float:
    """A part of the fault's time, far below the lag that the judge allows."""
    return fault.hold_s * (1 + 3 * fault.dice[1]) / 25


def _at_length(fault: ScheduledFault) -> float:
    """More than the fault's time, because a lag grows more slowly than time, and a part of an outage is excused."""
    return 1.4 * fault.hold_s


async def _jump(clocks: HostClocks, ahead_s: int, hold_s: float) -> str:
    """Set a wall clock wrong, and later right again."""
    clocks.set_wall_clock(ahead_s)
    try:
        await asyncio.sleep(hold_s)
    finally:
        clocks.set_wall_clock(0)
    return f"by {ahead_s:+} s, for {hold_s:.1f} s"


def _both_ways(host: NetworkHost, others: Sequence[NetworkHost]) -> set[tuple[NetworkHost, NetworkHost]]:
    return {*product([host], others), *product(others, [host])}


def _pick[T](choices: Sequence[T], dice: float) -> T:
    return choices[int(dice * len(choices))]


async def _stopped(stop: asyncio.Event, after_s: float) -> bool:
    """Whether ``stop`` is set within ``after_s``."""
    try:
        async with asyncio.timeout(after_s):
            return await stop.wait()
    except TimeoutError:
        return False


async def _soon(check: Callable[[], Awaitable[bool]], timeout_s: float = _STEP_S) -> bool:
    """Whether ``check`` holds in time."""
    deadline = time.monotonic() + timeout_s
    while not await check():
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(_POLL_S)
    return True


async def _is_free(place: Place) -> bool:
    return not place.is_busy


async def _ended(process: ChildProcess, timeout_s: float) -> bool:
    try:
        async with asyncio.timeout(timeout_s):
            while process.running:  # noqa: ASYNC110 - a process sets no event
                await asyncio.sleep(_POLL_S)
    except TimeoutError:
        return False
    return True
