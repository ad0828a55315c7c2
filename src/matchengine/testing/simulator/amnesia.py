"""The fault in which a member loses its disk, and starts again under its id as if nothing had happened."""

from collections.abc import Callable
from enum import StrEnum
from functools import partial
from typing import Final

from matchengine.replication.raft.types import NO_DEBT, UNKNOWN_DEBT, ServerId
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.context import Moment
from matchengine.testing.simulator.faults import Faults
from matchengine.testing.simulator.host import End, SimulatedHost
from matchengine.testing.simulator.timeline import MS, SECOND, WORLD
from matchengine.testing.simulator.unsafe_wipes import (
    could_found_again,
    has_abandoned_change,
    has_open_promise,
    has_unseen_change,
    is_last_without_debt,
)
from matchengine.testing.simulator.world import World

_POLL_US: Final = 20 * MS
_UNSAFE_WIPES: Final = (could_found_again, has_unseen_change, has_abandoned_change, is_last_without_debt)


class Situation(StrEnum):
    """What the report counts about lost disks."""

    ANY = "amnesia: disks"
    THREE_VOTERS = "amnesia: one of three voters"
    FIVE_VOTERS = "amnesia: one of five voters"
    TWO_OF_FIVE = "amnesia: two of five voters at a time"
    LEADER = "amnesia: the leader"
    BESIDE_LAGGARD = "amnesia: beside a voter that lacks committed entries"
    IN_CHANGE = "amnesia: during a change of members"
    IN_CATCH_UP = "amnesia: again during the catch-up"
    RESTART = "amnesia: restarts during the catch-up"
    SOLE_FOUNDER = "amnesia: a founder that was the only voter"
    WITH_MEMBERS = "amnesia: a founder that keeps its list of members"


class Amnesia:
    """Wipes members, and arranges the circumstances in which that is most dangerous."""

    def __init__(self, world: World, faults: Faults) -> None:
        self._world = world
        self._faults = faults
        self._seen = world.checkers.seen

    def strike(self, chance: Chance) -> str:
        """Cause the fault; returns a description, or ``""`` if no disk may be lost now."""
        ways = (self._wipe_one, self._wipe_two, self._wipe_in_change, self._wipe_beside_laggard)
        return chance.choice(ways)(chance)

    # --- circumstances ---------------------------------------------------------------------

    def _wipe_one(self, chance: Chance) -> str:
        members = self._members()
        if not members:
            return ""
        first = self._world.hosts[self._world.founders[0]]
        is_founders_turn = self._world.grows and first in members and chance.happens(0.3)
        return self._wipe(first if is_founders_turn else chance.choice(members), chance)

    def _wipe_two(self, chance: Chance) -> str:
        descriptions = [self._wipe(host, chance) for host in chance.sample(self._members(), 2)]
        return ", ".join(filter(None, descriptions))

    def _wipe_in_change(self, chance: Chance) -> str:
        change = self._world.operator.change(chance)
        if not change:
            return self._wipe_one(chance)
        self._later(chance.skewed(0, 30 * MS), self._wipe_one, chance)
        return f"a disk is to be lost during {change}"

    def _wipe_beside_laggard(self, chance: Chance) -> str:
        """Cut a minority off.  When it lags, a disk of the majority is lost, and the leader is cut off instead."""
        leader = self._world.leader()
        followers = [host for host in self._members() if host is not leader]
        laggards = chance.sample(followers, len(followers) // 2)
        if leader is None or not laggards:
            return self._wipe_one(chance)
        pairs = self._links_of(laggards)
        self._world.network.weather.cut |= pairs
        victim = chance.choice([host for host in followers if host not in laggards])
        self._later(chance.skewed(100 * MS, SECOND), self._change_sides, leader, victim, pairs, chance)
        return f"{victim.id} is to lose its disk when {', '.join(host.id for host in laggards)} lag"

    def _change_sides(
        self, leader: SimulatedHost, victim: SimulatedHost, pairs: set[tuple[str, str]], chance: Chance
    ) -> str:
        self._world.network.weather.heal(pairs)
        description = self._wipe(victim, chance)
        if description:
            # A leader that is cut off only when the victim has its debt leaves the election to that debt.
            self._at_catch_up(victim, self._cut_off, leader, chance)
            if chance.happens(0.5):
                self._cut_off(leader, chance)
        return description

    def _cut_off(self, host: SimulatedHost, chance: Chance) -> str:
        self._faults.cut(chance, sorted(self._links_of([host])), both_ways=True)
        return f"{host.id} is cut off"

    def _links_of(self, group: list[SimulatedHost]) -> set[tuple[str, str]]:
        others = [host for host in self._world.hosts.values() if host not in group]
        return {pair for one in group for other in others for pair in ((one.id, other.id), (other.id, one.id))}

    def _members(self) -> list[SimulatedHost]:
        """The members according to the newest log."""
        running = [host.process for host in self._world.hosts.values() if host.process is not None]
        if not running:
            return []
        newest = max(running, key=lambda process: process.core.log.last)
        return [self._world.hosts[server.id] for server in newest.core.membership.latest.servers]

    # --- the loss --------------------------------------------------------------------------

    def _wipe(self, host: SimulatedHost, chance: Chance) -> str:
        world = self._world
        if host.is_damaged or host.is_kept_down or not world.operator.may_wipe(host):
            return ""
        if any(is_unsafe(world, host) for is_unsafe in _UNSAFE_WIPES):
            return ""
        # A sole founder would found a second cluster, which no other voter could prevent.
        keeps_members = host.has_founded and len(world.founders) > 1 and chance.happens(0.5)
        self._count_situations(host, keeps_members=keeps_members)
        host.wipe(founds_again=keeps_members)
        host.is_kept_down = True
        world.timeline.after(chance.skewed(MS, SECOND), self._start, host)
        sequel = chance.choice((None, self._restart, self._restart, self._wipe, self._leave_alone))
        if sequel is not None:
            self._at_catch_up(host, sequel, host, chance)
        return f"{host.id} loses its disk and keeps its id"

    def _start(self, host: SimulatedHost) -> None:
        if has_open_promise(self._world, host):
            self._world.timeline.after(_POLL_US, self._start, host)
        else:
            host.is_kept_down = False
            host.start()

    def _restart(self, host: SimulatedHost, chance: Chance) -> str:
        if not _is_catching_up(host):
            return ""
        self._world.count(Situation.RESTART.value)
        end = chance.choice(tuple(End))
        host.end_soon(end, 0)
        self._world.timeline.after(chance.skewed(MS, 300 * MS), host.start)
        return f"{host.id} {end.value} during its catch-up"

    def _leave_alone(self, host: SimulatedHost, chance: Chance) -> str:
        """Kill all witnesses, so that ``host`` hears only from servers that are in debt like itself."""
        witnesses = [each for each in self._world.hosts.values() if self._seen.is_witness(each.id)]
        for witness in witnesses:
            witness.down_until = self._world.timeline.now + chance.skewed(300 * MS, 2 * SECOND)
            witness.end_soon(End.KILLED, 0)
        return f"all witnesses of {host.id} are killed"

    def _at_catch_up(self, host: SimulatedHost, deed: Callable[..., str], *args: object) -> None:
        """Do ``deed`` when ``host`` has some of the log on its disk again."""

        def spring(server: ServerId) -> None:
            if server == host.id:
                self._later(0, deed, *args)
            elif self._seen.is_in_debt(host.id):
                self._world.traps.add(Moment.CATCHING_UP, spring)

        self._world.traps.add(Moment.CATCHING_UP, spring)

    def _later(self, delay_us: int, deed: Callable[..., str], *args: object) -> None:
        self._world.timeline.after(delay_us, self._do, partial(deed, *args))

    def _do(self, deed: Callable[[], str]) -> None:
        description = deed() if self._faults.are_on else ""
        if description:
            self._world.note(WORLD, f"amnesia: {description}")

    def _count_situations(self, host: SimulatedHost, *, keeps_members: bool) -> None:
        world, seen = self._world, self._seen
        running = [each.process for each in world.hosts.values() if each.process is not None]
        newest = max(running, key=lambda process: process.core.log.last, default=None)
        voters = () if newest is None else newest.core.membership.voters
        others = [voter for voter in voters if voter != host.id]
        is_voter = host.id in voters
        is_one_of_five = is_voter and len(voters) == 5
        has_laggard = any(seen.claims[each].last_index < seen.last_committed for each in others if each in seen.claims)
        situations = {
            Situation.ANY: True,
            Situation.THREE_VOTERS: is_voter and len(voters) == 3,
            Situation.FIVE_VOTERS: is_one_of_five,
            Situation.TWO_OF_FIVE: is_one_of_five and any(map(seen.has_forgotten, others)),
            Situation.LEADER: host is world.leader(),
            Situation.BESIDE_LAGGARD: is_voter and has_laggard,
            Situation.IN_CHANGE: newest is not None and newest.core.membership.latest_index > seen.last_committed,
            Situation.IN_CATCH_UP: host.id in seen.pasts and _is_catching_up(host),
            Situation.SOLE_FOUNDER: world.founders == (host.id,),
            Situation.WITH_MEMBERS: keeps_members,
        }
        world.counts.update(situation.value for situation, applies in situations.items() if applies)


def _is_catching_up(host: SimulatedHost) -> bool:
    return host.process is not None and NO_DEBT < host.process.core.debt < UNKNOWN_DEBT
