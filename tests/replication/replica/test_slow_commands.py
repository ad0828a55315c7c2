"""Slow commands are executed in steps of bounded time, and their cost bounds how many a session has in flight."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine import Entry, Machine
from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.contracts.step_timer import STEP_S, StepTimer
from matchengine.replication.ingress.request_stream import RequestStream
from matchengine.replication.replica.applier import Applier
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.replication.server.applied_commands import commands_in
from matchengine.replication.sessions import (
    SessionCommand,
    SessionMachine,
    commands_envelope,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.replication.sessions.costs import MIN_WINDOW, CommandCosts
from matchengine.replication.sessions.work import WorkCost
from matchengine.testing.memory_stores import MemorySnapshots
from matchengine.util.answers import whole
from matchengine.v1.machine_pb2 import ApplyRequest

SESSION, OTHER = 8, 9


class Jobs(Machine[float, int]):
    """A command is the time that it takes, and ``worked_s`` serves as the clock."""

    worked_s: float = 0
    done: int = 0

    def execute(self, cost_s):
        self.worked_s += cost_s
        self.done += 1
        return self.done


class Owner:
    """Comes back to the applier whenever it is asked to, and notes the work between two pauses."""

    def __init__(self, *, is_timed=True):
        self.jobs = Jobs()
        self.machine = SessionMachine(self.jobs)
        self.idle_s = 0
        self.pauses = []
        self.answers = []
        self.is_asked = False
        self._sequences = dict.fromkeys((SESSION, OTHER), 0)
        self._index = 0
        timer = StepTimer(self.now_s, lambda *pause: self.pauses.append(pause)) if is_timed else StepTimer()
        self.machine.work = WorkCost(self.now_s)
        self.machine.time_commands(timer, CommandCosts(self.now_s))
        self.applier = Applier(
            self.machine,
            None,
            worker=None,
            snapshots=MemorySnapshots(),
            policy=SnapshotPolicy(),
            on_applied=lambda _entries, results, _index: self.answers.extend(map(whole, results)),
            on_snapshot=None,
            on_error=pytest.fail,
            on_more=lambda: setattr(self, "is_asked", True),
            timer=timer,
        )
        self.apply(
            [
                raise_levels_envelope(self.machine.newest_levels),
                open_envelope("a", SESSION),
                open_envelope("b", OTHER),
            ]
        )

    def now_s(self):
        return self.jobs.worked_s + self.idle_s

    def apply(self, envelopes):
        entries = tuple(Entry(index, 1, data=data) for index, data in enumerate(envelopes, self._index + 1))
        self._index += len(entries)
        self.applier.apply(entries)

    def envelope(self, count, cost_s, session=SESSION):
        last = self._sequences[session]
        self._sequences[session] += count
        return commands_envelope([SessionCommand(session, last + 1 + n, last, b"%f" % cost_s) for n in range(count)])

    def finish(self):
        """The clock of the machine at each pause."""
        paused_at = []
        while self.is_asked or self.pauses:
            if self.is_asked:
                self.is_asked = False
                self.applier.go_on()
            else:
                paused_at.append(self.jobs.worked_s)
                delay_s, resume = self.pauses.pop()
                self.idle_s += delay_s
                resume()
        return paused_at


@pytest.mark.parametrize("cost_s", [0.002, 0.005, 0.05])
@pytest.mark.parametrize(("batches", "entries", "commands"), [(1, 1, 60), (1, 60, 1), (60, 1, 1), (2, 10, 3)])
def test_a_pause_follows_each_step_and_changes_no_answer(cost_s, batches, entries, commands):
    timed, untimed = Owner(), Owner(is_timed=False)
    for owner in (timed, untimed):
        for _ in range(batches):
            owner.apply([owner.envelope(commands, cost_s) for _ in range(entries)])
    paused_at = timed.finish()
    steps_s = [end - start for start, end in zip([0, *paused_at], [*paused_at, 60 * cost_s], strict=True)]
    assert max(steps_s) <= STEP_S + cost_s + 1e-9
    assert untimed.finish() == []
    assert (timed.jobs.done, timed.answers) == (60, untimed.answers)


def test_commands_with_time_between_them_never_cause_a_pause():
    owner = Owner()
    for _ in range(100):
        owner.apply([owner.envelope(2, 0.001)])
        owner.idle_s += 0.003
    assert (owner.jobs.done, owner.pauses) == (200, [])


def test_a_stop_during_a_pause_executes_nothing_more():
    owner = Owner()
    owner.apply([owner.envelope(5, 0.05)])
    owner.applier.stop(RuntimeError())
    owner.finish()
    assert owner.jobs.done == 1


def test_the_window_follows_the_cost_of_the_sessions_own_commands():
    owner = Owner()

    def window_after(count, cost_s, session=SESSION):
        owner.apply([owner.envelope(count, cost_s, session)])
        owner.finish()
        return owner.machine.cost_of(session).window

    assert window_after(1, 0.00001) < 70
    assert window_after(200, 0.00001) > 1000
    assert window_after(100, 0.002, OTHER) == MIN_WINDOW
    assert owner.machine.cost_of(SESSION).window > 1000
    assert window_after(10, 0.002) == MIN_WINDOW
    assert window_after(300, 0.00001) > 1000
    owner.idle_s += 5
    assert owner.machine.cost_of(SESSION).window == MIN_WINDOW


@pytest.mark.parametrize(("window", "proposed"), [(64, 1), (250, 2), (0, 8)])
async def test_a_stream_holds_back_a_client_that_ignores_the_window(window, proposed):
    requests = iter([ApplyRequest(slices=False, further=[b""] * 119)] * 8)
    outcomes = []

    async def read():
        return next(requests, None)

    async def propose(_request):
        outcomes.append(asyncio.get_running_loop().create_future())
        return outcomes[-1]

    async def ignore(*_):
        pass

    stream = RequestStream(
        SimpleNamespace(propose=propose, whole=ignore),
        SimpleNamespace(read=read, write=ignore),
        None,
        asyncio.Event,
        RequestMemory(),
        commands_in=commands_in,
        window_of=lambda _: window,
    )
    running = asyncio.gather(stream.read(), stream.write())
    for answered in range(8):
        for _ in range(5):
            await asyncio.sleep(0)
        assert len(outcomes) == min(answered + proposed, 8)
        outcomes[answered].set_result(Outcome(1, b""))
    await running
