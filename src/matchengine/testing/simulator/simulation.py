"""Runs one simulation under a watchdog: steps with faults, then a time without any, in which it has to recover."""

import logging
import threading
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Final

import msgspec

from matchengine.replication.machines.ordering import state_json
from matchengine.testing.simulator.clients import SimulatedClient
from matchengine.testing.simulator.faults import ALL, Fault
from matchengine.testing.simulator.host import End
from matchengine.testing.simulator.invariants import (
    AGREEMENT,
    IDLE_SESSIONS,
    JOURNAL,
    MEMORY,
    NEWEST_RESULT,
    PROGRESS,
    REDEMPTIONS_FINISH,
    STEPS_END,
    TIMERS,
    UNEXPECTED,
    InvariantError,
)
from matchengine.testing.simulator.journal_rules import have_the_same
from matchengine.testing.simulator.links import WideArea
from matchengine.testing.simulator.node_rules import held_by
from matchengine.testing.simulator.oracle import digest
from matchengine.testing.simulator.schedule import Schedule
from matchengine.testing.simulator.session_rules import idle_longer_than
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.testing.simulator.time_lapse import SKIPS, TimeLapse
from matchengine.testing.simulator.timeline import SECOND, WORLD, Timeline
from matchengine.testing.simulator.watchers import SimulatedWatcher
from matchengine.testing.simulator.workloads import ExchangeWorkload, Workload
from matchengine.testing.simulator.world import World
from matchengine.util import system
from matchengine.venue.exchange_machine import RecordedExchange

#: Within this time after the last fault everything has to work again, in microseconds.
RECOVERY_US: Final = 60 * SECOND
#: How often a cluster has to advance on the links of a wide area.  At first, it may only finish what was in flight.
_WIDE_AREA_ROUNDS: Final = 3
#: Members that come no further in this time stand still.
_STALL_US: Final = 10 * SECOND
#: Within this time an operator gets an answer in a cluster at rest.
_ANSWERED_US: Final = 10 * SECOND
#: Within this time the journals of a cluster at rest have copied what they miss.
_REPAIRED_US: Final = 20 * SECOND
#: Timers that are due within this time after the last command of a client are waited for.
_TIMERS_US: Final = 5 * SECOND
#: How often the clocks skip to the next timer, once the clients rest.  A lease may need several checks before it ends.
_FINAL_SKIPS: Final = 12
#: Whether sessions that are idle for longer end is not waited for.
_LONGEST_IDLE_US: Final = 20 * SECOND
DEFAULT_STEPS: Final = 20_000
#: As many as the seed says.
DEFAULT_NODES: Final = 0


class Plan(msgspec.Struct, frozen=True):
    """The settings of one run; equal plans produce equal runs.

    ``steps`` is the number of events to simulate under faults.  ``nodes`` is the initial number of voters; 0 lets the
    seed choose.  ``keep`` lists the numbers of the scheduled faults to inject, or None for all.  ``without`` names
    checkers to skip.
    """

    seed: int
    steps: int = DEFAULT_STEPS
    nodes: int = DEFAULT_NODES
    faults: tuple[Fault, ...] = ALL
    keep: tuple[int, ...] | None = None
    without: tuple[str, ...] = ()


class Result(msgspec.Struct, frozen=True):
    """The outcome of a run; ``failure`` is None if every invariant held."""

    plan: Plan
    failure: InvariantError | None
    steps: int
    simulated_us: int
    counts: dict[str, int]
    faults: Sequence[tuple[int, int, str]]
    trace: Sequence[str]


def run(plan: Plan, workload: Workload | None = None, *, traced: bool = False) -> Result:
    """Simulate one plan with ``workload``, by default the exchange, and return the result."""
    world = World(plan.seed, plan.nodes, workload or ExchangeWorkload(), traced=traced, without=frozenset(plan.without))
    simulation = _Simulation(world, plan)
    failure = None
    with _quiet(), Watchdog(world.timeline).watching():
        try:
            simulation.run()
        except InvariantError as error:
            failure = error
        except Exception as error:  # noqa: BLE001 - any error has to be reported with its seed and schedule
            failure = _unexpected(error)
    for host in world.hosts.values():
        host.disk.forget_probe()
    if failure is not None:
        world.note(WORLD, f"FAILED: {failure}")
    return Result(
        plan,
        failure,
        world.timeline.steps,
        world.timeline.now,
        dict(world.counts),
        simulation.faults,
        world.trace.lines() if traced else (),
    )


def _unexpected(error: Exception) -> InvariantError:
    """An error as a broken rule; of its traceback only the last line, since paths differ from machine to machine."""
    last = traceback.extract_tb(error.__traceback__)[-1]
    failure = InvariantError(UNEXPECTED, f"{error!r} in {last.name}, {Path(last.filename).name}:{last.lineno}")
    failure.__cause__ = error
    return failure


@contextmanager
def _quiet() -> Iterator[None]:
    """Keep the storage's messages about simulated crashes out of the log."""
    logger = logging.getLogger("matchengine")
    was = logger.level
    logger.setLevel(logging.CRITICAL + 1)
    try:
        yield
    finally:
        logger.setLevel(was)


class _Simulation:
    def __init__(self, world: World, plan: Plan) -> None:
        self._world = world
        self._plan = plan
        self._time_lapse = TimeLapse(world)
        self.faults: Sequence[tuple[int, int, str]] = ()

    def run(self) -> None:
        world, plan = self._world, self._plan
        world.start()
        schedule = Schedule(world, plan.faults, None if plan.keep is None else frozenset(plan.keep))
        self.faults = schedule.log
        self._time_lapse.run_to(plan.steps)
        schedule.stop()
        world.note(WORLD, "the faults are over")
        world.sleeps = False
        if (area := world.network.wide_area) is not None:
            for _ in range(_WIDE_AREA_ROUNDS):
                self._advance_in(area)
            world.note(WORLD, "the links are short and fast again")
            world.network.wide_area = None
        self._recover()

    def _advance_in(self, area: WideArea) -> None:
        """Check that a client gets another answer, and that every member applies another entry, on slow links."""
        world, timeline = self._world, self._world.timeline
        running = [host.process for host in world.hosts.values() if host.process is not None]
        applied = {process.id: process.replica.applied for process in running}
        answered = sum(client.answered for client in world.clients)
        backlog_end = max((process.core.log.last_index for process in running), default=0)
        snapshots = [process.core.log.snapshot for process in running]
        snapshot_bytes = max((snapshot.size for snapshot in snapshots if snapshot is not None), default=0)
        # One snapshot may be outdated when it arrives, and be followed by a second one.
        patience_us = RECOVERY_US + 2 * snapshot_bytes * SECOND // area.bytes_per_s

        def complaint(members: list[SimulatedProcess]) -> str:
            if all(self._is_cut_off(client) for client in world.clients):
                return ""
            if not members or sum(client.answered for client in world.clients) == answered:
                return "no client gets an answer"
            stuck = [process.id for process in members if process.replica.applied <= applied.get(process.id, 0)]
            return f"{stuck[0]} applies nothing" if stuck else ""

        most_copied = 0
        may_renew_backlog = True
        bound = timeline.now + patience_us
        while text := complaint(members := self._members()):
            # Commits may wait for a follower that gets its backlog one entry at a time.  That is slow, but not stuck.
            copied = sum(min(process.core.log.last_index, backlog_end) for process in members)
            if copied > most_copied:
                most_copied = copied
                bound = timeline.now + patience_us
            elif timeline.now > bound and may_renew_backlog and members:
                # Clients that have waited for the backlog send all their commands at once, which makes a second one.
                may_renew_backlog = False
                backlog_end = max(process.core.log.last_index for process in members)
            elif timeline.now > bound:
                world.fail(PROGRESS, f"{text} on slow links, for {patience_us // SECOND} s")
                return
            timeline.step()

    def _recover(self) -> None:
        """Check that new commands are answered, and that all members agree."""
        world = self._world
        self._ended = world.timeline.now
        bound = max(self._ended, world.network.queued_until) + RECOVERY_US
        wanted = {client: client.answered + 3 for client in world.clients}

        def all_have_answers() -> bool:
            return all(client.answered >= goal or self._is_cut_off(client) for client, goal in wanted.items())

        if self._comes_true(all_have_answers, bound, "a client gets no answers"):
            world.is_closing = True
            closed_at = world.timeline.now
            self._wait_for_timers()
            self._wait_for_redemptions()
            bound += world.timeline.now - closed_at
            world.are_timers_stopped = True
            if self._catch_up(bound):
                self._compare()
                self._comes_true(self._nothing_is_held, bound, "something is kept that no request needs", MEMORY)
                self._comes_true(self._idle_sessions_are_over, bound, "an idle session stays", IDLE_SESSIONS)
                self._wait_for_repairs()
                self._wait_for_watchers()
                self._ask_a_restarted_node()

    def _wait_for_redemptions(self) -> None:
        """Check that the leader finishes every redemption, once no client asks for any."""
        world = self._world
        if not world.has_issuer:
            return
        exchange = world.checkers.oracle.user
        assert isinstance(exchange, RecordedExchange)

        def are_finished() -> bool:
            return not exchange.engine.unfinished_redemptions()

        self._comes_true(self._clients_rest, world.timeline.now + RECOVERY_US, "a client gets no answers")
        bound = world.timeline.now + RECOVERY_US
        self._comes_true(are_finished, bound, "a redemption is not finished", REDEMPTIONS_FINISH)

    def _wait_for_timers(self) -> None:
        """Check that the timers apply their commands, once no client sends any."""
        timeline, time_lapse = self._world.timeline, self._time_lapse
        if not time_lapse.has_timers:
            return
        self._comes_true(self._clients_rest, timeline.now + RECOVERY_US, "a client gets no answers")
        for _ in range(_FINAL_SKIPS if time_lapse.is_on else 0):
            if (alarm_ns := time_lapse.next_alarm_ns()) is None:
                break
            time_lapse.skip_towards(alarm_ns)
            self._wait_for_a_timer(timeline.now + _TIMERS_US)
        horizon = timeline.now + _TIMERS_US
        while timeline.now < horizon and self._is_timer_due_by(horizon):
            self._wait_for_a_timer(horizon)

    def _wait_for_a_timer(self, horizon: int) -> None:
        """Check that one more command of a timer is executed, if one is due by this moment."""
        checkers = self._world.checkers
        before = checkers.last_timer_index

        def has_fired() -> bool:
            return checkers.last_timer_index > before or not self._is_timer_due_by(horizon)

        self._comes_true(has_fired, horizon + _ANSWERED_US, "a timer is due and applies no command", TIMERS)

    def _is_timer_due_by(self, moment: int) -> bool:
        world = self._world
        if (alarm_ns := self._time_lapse.next_alarm_ns()) is None:
            return False
        leader = world.leader()
        return leader is None or alarm_ns <= leader.now_ns() + (moment - world.timeline.now) * 1000

    def _wait_for_watchers(self) -> None:
        world = self._world

        def has_newest(watcher: SimulatedWatcher) -> bool:
            return watcher.answer == state_json(world.read(world.checkers.oracle.user, watcher.query))

        bound = world.timeline.now + RECOVERY_US
        for watcher in world.watchers:
            self._comes_true(partial(has_newest, watcher), bound, f"{watcher.id} has an old result", NEWEST_RESULT)

    def _wait_for_repairs(self) -> None:
        bound = self._world.timeline.now + _REPAIRED_US
        self._comes_true(lambda: have_the_same(self._members()), bound, "a journal misses what another has", JOURNAL)

    def _ask_a_restarted_node(self) -> None:
        """In a cluster at rest, a node that has just started answers an operator who wants a snapshot."""
        world = self._world
        members = self._members()
        process = next((p for p in members if not p.leads), members[0] if members else None)
        if process is None:
            return
        host = world.hosts[process.id]
        host.end_soon(End.KILLED, 0)
        host.start()
        answers: list[object] = []
        if host.process is not None:
            host.process.enter(host.process.replica.snapshot, answers.append)
            bound = world.timeline.now + _ANSWERED_US
            self._comes_true(lambda: bool(answers), bound, f"{host.id} owes an operator a snapshot")

    def _comes_true(self, condition: Callable[[], bool], bound: int, complaint: str, rule: str = PROGRESS) -> bool:
        timeline = self._world.timeline
        while not condition():
            if timeline.now > bound:
                self._world.fail(rule, f"{complaint}, {self._since(timeline.now)} s after the last fault")
                return False
            timeline.step()
        return True

    def _catch_up(self, bound: int) -> bool:
        """Whether all members come equally far.  After ``bound``, only a stall is a failure.

        A new member with a slow disk, to which the leader sends one entry at a time, may need minutes.
        """
        timeline, least = self._world.timeline, -1
        while not self._all_are_as_far():
            if timeline.now > bound:
                applied = min((process.replica.applied for process in self._members()), default=0)
                if applied <= least:
                    since = self._since(timeline.now)
                    self._world.fail(PROGRESS, f"the members do not come equally far, {since} s after the last fault")
                    return False
                least, bound = applied, timeline.now + _STALL_US
            timeline.step()
        return True

    def _since(self, now: int) -> int:
        return (now - self._ended) // SECOND

    def _nothing_is_held(self) -> bool:
        """Whether no member keeps anything for a peer or a client.  Other servers may wait for ever."""
        return not any(held_by(process) for process in self._members())

    def _idle_sessions_are_over(self) -> bool:
        """Whether the leader has ended idle sessions; not checked if a clock has jumped."""
        world = self._world
        leader = world.leader()
        if (
            leader is None
            or leader.process is None
            or world.counts[Fault.CLOCK_JUMP]
            or world.counts[SKIPS]
            or world.session_idle_us > _LONGEST_IDLE_US
        ):
            return leader is not None
        return not idle_longer_than(leader.process, world.session_idle_us * 11 // 10 + SECOND)

    def _members(self) -> list[SimulatedProcess]:
        world = self._world
        leader = world.leader()
        if leader is None or leader.process is None:
            return []
        hosts = [world.hosts[server.id] for server in leader.process.core.membership.latest.servers]
        return [host.process for host in hosts if host.process is not None]

    def _is_cut_off(self, client: SimulatedClient) -> bool:
        """Whether a client knows no member: all servers that it was told of have been removed meanwhile."""
        leader = self._world.leader()
        if leader is None or leader.process is None:
            return False
        members = {server.address for server in leader.process.core.membership.latest.servers}
        return members.isdisjoint(client.known_addresses)

    def _clients_rest(self) -> bool:
        return all(client.is_resting or self._is_cut_off(client) for client in self._world.clients)

    def _all_are_as_far(self) -> bool:
        """Whether no client has a command in flight, and all members have applied everything that the leader has."""
        world = self._world
        if not self._clients_rest():
            return False
        leader = world.leader()
        if leader is None or leader.process is None:
            return False
        core = leader.process.replica.core
        log = core.log
        if log.commit != log.last_index or log.applied != log.commit or not core.membership.is_settled:
            return False
        hosts = [world.hosts[server.id] for server in core.membership.latest.servers]
        return all(
            h.process is not None
            and h.process.replica.applied == log.commit
            and not h.process.replica.core.log.restoring
            for h in hosts
        )

    def _compare(self) -> None:
        world = self._world
        leader = world.leader()
        assert leader is not None
        assert leader.process is not None
        process = leader.process
        membership = process.replica.core.membership
        for server in membership.latest.servers:
            other = world.hosts[server.id].process
            assert other is not None
            if digest(other.sessions, other.user) != digest(process.sessions, process.user):
                world.fail(AGREEMENT, f"{server.id} and {leader.id} differ at {process.replica.applied}")
            if other.replica.core.membership.latest != membership.latest:
                world.fail(AGREEMENT, f"{server.id} and {leader.id} know different members")
            world.checkers.settled(other)


def named(kinds: Sequence[str]) -> tuple[Fault, ...]:
    """The kinds of faults with these names, in this order, which is part of the run; ValueError for others."""
    known = {kind.value: kind for kind in Fault}
    unknown = sorted(set(kinds) - known.keys())
    if unknown:
        raise ValueError(f"faults: {', '.join(unknown)} is not one of {', '.join(known)}")
    return tuple(known[kind] for kind in dict.fromkeys(kinds))


# --- watchdog ------------------------------------------------------------------------------

#: The timer strikes whenever this process has used so much CPU time; a step takes less than a thousandth of that.
_INTERVAL_S: Final = 1.0
_STRIKES: Final = 3


class Watchdog:
    """Makes a step of ``timeline`` fail that takes seconds of CPU time."""

    def __init__(self, timeline: Timeline) -> None:
        self._timeline = timeline
        self._step = -1
        self._strikes = 0

    def watching(self) -> AbstractContextManager[None]:
        """Watch while the block runs.  Only the main thread can be interrupted; elsewhere nothing is watched."""
        if threading.current_thread() is not threading.main_thread():
            return nullcontext()
        return system.cpu_timer(_INTERVAL_S, self._check)

    def _check(self, frame: FrameType | None) -> None:
        if self._timeline.steps != self._step:
            self._step, self._strikes = self._timeline.steps, 0
            return
        self._strikes += 1
        if self._strikes >= _STRIKES:
            place = frame.f_code.co_qualname if frame is not None else "an unknown place"
            raise InvariantError(STEPS_END, f"step {self._step} does not end; it is in {place}")
