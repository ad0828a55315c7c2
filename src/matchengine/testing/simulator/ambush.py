"""Faults that wait for their moment: a leader just elected, a change pending, a snapshot in progress, a log just cut.

By chance alone such moments are rarely hit, since each lasts some milliseconds.  A trap is set by the schedule like
any other fault and draws from a stream of its own; it strikes when its moment comes, at the node to which that happens.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from matchengine.replication.raft.types import ServerId
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.context import Moment
from matchengine.testing.simulator.faults import Faults
from matchengine.testing.simulator.host import End, SimulatedHost
from matchengine.testing.simulator.timeline import MS, SECOND, WORLD
from matchengine.testing.simulator.world import World

type Deed = Callable[[SimulatedHost, Chance], str]
_BURST: Final = 3
#: A leader can have a successor from this many nodes on; if it has none after this time, it is back all the same.
_ENOUGH: Final = 3
#: Beside this many other nodes a leader may keep a follower.
_ENOUGH_FOR_TWO: Final = 4
_LONGEST_US: Final = 3 * SECOND
_TWO_LEADERS: Final = 0.3


class Ambushes:
    """The traps of one run."""

    def __init__(self, world: World, faults: Faults) -> None:
        self._world = world
        self._faults = faults
        #: A leader is cut off with clients of its own, at most until then.
        self._divided_until = 0
        self._deeds: dict[Moment, tuple[Deed, ...]] = {
            Moment.ELECTED: (self.cut_off, self.change, self.change, self.transfer, self.kill, self.hold_answers),
            Moment.FIRST_COMMIT: (self.heal, self.heal, self.cut_off, self.kill, self.snapshots),
            Moment.DEPOSED: (self.read, self.read, self.heal, self.hold_answers),
            Moment.CHANGE_PENDING: (
                *(self.cut_off, self.cut_off, self.kill, self.power, self.pause, self.snapshots),
                *(self.transfer, self.change, self.hold_answers, self.hold_appends),
            ),
            Moment.TRUNCATED: (self.power, self.kill, self.cut_off, self.heal, self.slow_disk),
            Moment.SNAPSHOT_COMING: (
                self.hold_appends,
                self.power,
                self.cut_off,
                self.change,
                self.transfer,
                self.kill,
            ),
            Moment.SNAPSHOT_DURABLE: (self.power, self.power, self.kill, self.change, self.hold_appends),
            Moment.RESTORING: (self.power, self.kill, self.change, self.snapshots, self.transfer, self.cut_off),
            Moment.STARTED: (self.power, self.kill, self.cut_off, self.slow_disk),
            Moment.COMMANDS_WAIT: (
                *(self.transfer, self.transfer, self.cut_off, self.cut_off),
                *(self.kill, self.power, self.pause, self.slow_disk),
            ),
            Moment.CATCHING_UP: (self.power, self.kill, self.cut_off, self.transfer, self.change),
            Moment.PAYING_OUT: (self.transfer, self.kill, self.power, self.cut_off, self.pause, self.snapshots),
        }

    def lie_in_wait(self, chance: Chance) -> str:
        """Set a trap; returns its description."""
        moment = chance.choice(self._world.moments)
        deed = chance.choice(self._deeds[moment])
        if not self._world.traps.has_room(moment):
            return ""
        self._world.traps.add(moment, partial(self._spring, moment, deed, chance, chance.randrange(1, 4)))
        return f"when {moment.value}: {_name(deed)}"

    def succession(self, chance: Chance) -> str:
        """The leader is cut off with clients of its own until its successor, or the one after that, leads.

        So logs get ends that no other log has, and lose them.
        """
        world, leader = self._world, self._world.leader()
        if leader is None or len(world.hosts) < _ENOUGH or world.timeline.now < self._divided_until:
            return ""
        loyal = [leader.id, *(client.id for client in world.clients if chance.happens(0.5))]
        others = [name for name in world.hosts if name != leader.id]
        if len(others) >= _ENOUGH_FOR_TWO and chance.happens(0.5):
            loyal.append(others.pop(chance.randrange(0, len(others))))
            if chance.happens(0.5):  # what it has acknowledged by then is not on its disk yet
                world.hosts[loyal[-1]].disk.hangs_until = world.timeline.now + _LONGEST_US
        pairs = {pair for one in loyal for other in others for pair in ((one, other), (other, one))}
        world.network.weather.cut |= pairs
        self._divided_until = world.timeline.now + _LONGEST_US
        world.timeline.after(_LONGEST_US, self._reunite, pairs)
        hands_over = chance.happens(_TWO_LEADERS)
        delay = 0 if chance.happens(0.5) else chance.skewed(0, 300 * MS)

        def succeeded(successor: ServerId) -> None:
            if hands_over:
                world.timeline.after(delay, self._hand_over, world.hosts[successor], pairs, chance)
            else:
                world.timeline.after(delay, self._reunite, pairs)

        world.traps.add(Moment.FIRST_COMMIT, succeeded)
        return f"{', '.join(loyal)} until {'two others have' if hands_over else 'another one has'} led"

    def _reunite(self, pairs: set[tuple[str, str]]) -> None:
        self._world.network.weather.heal(pairs)
        self._divided_until = 0

    def _hand_over(self, successor: SimulatedHost, pairs: set[tuple[str, str]], chance: Chance) -> None:
        """Reconnect the old leader to the next one, which replaces its log with a snapshot."""

        def elected(second: ServerId) -> None:
            self._reunite(pairs)
            self._world.timeline.after(0, take_snapshots, self._world.hosts[second])

        def take_snapshots(second: SimulatedHost) -> None:
            self.snapshots(second, chance)

        self._world.traps.add(Moment.ELECTED, elected)
        if successor.process is not None:
            successor.process.enter(successor.process.replica.transfer_leadership, None, lambda _outcome: None)

    def _spring(self, moment: Moment, deed: Deed, chance: Chance, times: int, server: ServerId) -> None:
        """Strike ``server`` at once or a little later, but not within the current event."""
        if times > 1:
            self._world.traps.add(moment, partial(self._spring, moment, deed, chance, times - 1))
        delay = 0 if chance.happens(0.5) else chance.skewed(0, 50 * MS)
        self._world.timeline.after(delay, self._strike, moment, self._world.hosts[server], deed, chance)

    def _strike(self, moment: Moment, host: SimulatedHost, deed: Deed, chance: Chance) -> None:
        if not self._faults.are_on:
            return
        description = deed(host, chance)
        if description:
            self._world.count("ambushes")
            self._world.note(WORLD, f"ambush, as {moment.value}: {_name(deed)}: {description}")

    # --- what is done ----------------------------------------------------------------------

    def cut_off(self, host: SimulatedHost, chance: Chance) -> str:
        """Cut the server off: it cannot send, cannot receive, or both.  Some clients stay connected to it."""
        others = [name for name in self._world.hosts if name != host.id]
        if chance.happens(0.5):
            others += [client.id for client in self._world.clients if chance.happens(0.5)]
        way = chance.choice(("both", "both", "out", "in"))
        pairs = [(host.id, other) if way != "in" else (other, host.id) for other in others]
        self._faults.cut(chance, pairs, both_ways=way == "both")
        return f"{host.id}, {way}"

    def kill(self, host: SimulatedHost, chance: Chance) -> str:
        """Kill the server's process, at once or at one of its next calls to the disk."""
        return self._faults.end(host, chance, End.KILLED, soon=True)

    def power(self, host: SimulatedHost, chance: Chance) -> str:
        """Cut the server's power, at once or at one of its next calls to the disk."""
        return self._faults.end(host, chance, End.POWER, soon=True)

    def pause(self, host: SimulatedHost, chance: Chance) -> str:
        """Pause it for about as long as an election takes, or much longer."""
        if host.process is None or host.paused:
            return ""
        host.pause()
        duration = chance.skewed(50 * MS, 3 * SECOND)
        self._world.timeline.after(duration, host.resume)
        return f"{host.id} for {duration // MS} ms"

    def hold_answers(self, host: SimulatedHost, chance: Chance) -> str:
        """Delay all messages to the server, which then arrive together."""
        others = [name for name in self._world.hosts if name != host.id]
        return self._faults.hold([(other, host.id) for other in others], chance)

    def hold_appends(self, host: SimulatedHost, chance: Chance) -> str:
        """Delay the appends to the server, also those in progress, but no other messages."""
        until = self._world.timeline.now + chance.skewed(50 * MS, 2 * SECOND)
        for other in self._world.hosts:
            if other != host.id:
                self._world.network.hold_appends(other, host.id, until)
        return f"to {host.id}"

    def slow_disk(self, host: SimulatedHost, chance: Chance) -> str:
        """Make its disk writes as slow as an election."""
        return self._faults.slow_down(host, chance)

    def change(self, host: SimulatedHost, chance: Chance) -> str:
        """Change members, at the leader that is known now."""
        del host
        return self._world.operator.change(chance)

    def transfer(self, host: SimulatedHost, chance: Chance) -> str:
        """Transfer leadership."""
        del host
        return self._world.operator.transfer(chance)

    def snapshots(self, host: SimulatedHost, chance: Chance) -> str:
        """Take a snapshot on every node, or on this one."""
        everywhere = chance.happens(0.5)
        for each in self._world.hosts.values() if everywhere else (host,):
            if each.process is not None:
                each.process.enter(each.process.replica.snapshot, lambda _: None)
        return "everywhere" if everywhere else host.id

    def heal(self, host: SimulatedHost, chance: Chance) -> str:
        """Restore all connections now."""
        del host, chance
        weather = self._world.network.weather
        weather.cut.clear()
        weather.slow.clear()
        weather.calm_latency()
        return "all links"

    def read(self, host: SimulatedHost, chance: Chance) -> str:
        """Let clients read from it repeatedly."""
        for client in self._world.clients:
            for _ in range(_BURST):
                self._world.timeline.after(chance.skewed(0, 200 * MS), client.read_at, host)
        return host.id


def _name(deed: Deed) -> str:
    return deed.__name__.replace("_", " ")
