"""The operator of the cluster, who starts stopped nodes, replaces damaged ones, and changes members under load.

Operators do what manuals tell them: no more than a minority of any configuration is ever past help at one time, a
damaged node is removed and a new one with an empty disk and a new id takes its place.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from matchengine.errors import UnknownOutcomeError
from matchengine.replication.contracts.backend import Failure, Outcome
from matchengine.replication.raft.configuration import decode_configuration
from matchengine.replication.raft.membership_rules import changed
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.quorum import majority
from matchengine.replication.raft.types import NO_DEBT, Configuration, EntryType, ServerId
from matchengine.replication.sessions import raise_levels_envelope
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.host import SimulatedHost
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.testing.simulator.unsafe_wipes import could_found_again

_ROUND_US: Final = 500 * MS
#: The longest time after which an operator raises the feature levels.
_RAISED_US: Final = 6 * SECOND
#: How often an operator asks for two changes at once.
_HASTE: Final = 0.3
#: How often a member that was removed is polled, and for how long it may be added again.
_RETRY_US: Final = 5 * MS
_REJOIN_US: Final = 2 * SECOND
_SETTLED_US: Final = 2 * SECOND
#: A member is removed to be added again only while this many voters are there.
_FEWEST_TO_REJOIN: Final = 3
#: By what factor the link is slow of a member that is replaced for it, and for how long.
_SLOW: Final = 100
_SLOW_US: Final = SECOND
#: For so long an operator waits for a change before it goes on to replace a server.
_TIMEOUT_US: Final = 2 * SECOND
#: Upper bound on concurrent changes: the safety check enumerates every subset of them.
_MAX_PENDING: Final = 4
#: For so long a change whose outcome is unknown may still come into force.
_UNKNOWN_US: Final = 30 * SECOND


class _Losses(NamedTuple):
    """The servers that are past help, those that have lost a disk and not caught up, and those that are witnesses."""

    damaged: set[ServerId]
    forgetful: set[ServerId]
    witnesses: set[ServerId]


class Operator:
    """Repairs the cluster at intervals, and changes it when the schedule says so."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._chance = cluster.stream("operator")
        self._pending: dict[int, tuple[ChangeMembership, int]] = {}
        self._changes = 0
        cluster.timeline.after(_ROUND_US, self._round)
        #: The process that has been asked to raise the levels and has not answered.
        self._raising: SimulatedProcess | None = None
        if cluster.has_minimum_levels:
            cluster.timeline.after(self._chance.skewed(0, _RAISED_US), self._raise_levels)

    # --- looking after ---------------------------------------------------------------------

    def _round(self) -> None:
        cluster = self._cluster
        for host in list(cluster.hosts.values()):
            if host.process is None and not host.damaged and cluster.timeline.now >= host.down_until:
                host.start()
        self._replace_damaged()
        if self._raising is not None and self._raising.ended:
            self._raising = None
            self._raise_levels()
        cluster.timeline.after(_ROUND_US, self._round)

    def _raise_levels(self) -> None:
        """Raise the cluster's feature levels to the newest, again and again until the leader has done so."""
        leader = self._cluster.leader()
        process = None if leader is None else leader.process

        def done(outcome: Outcome | Failure) -> None:
            self._raising = None
            if isinstance(outcome, Failure):
                self._cluster.timeline.after(_ROUND_US, self._raise_levels)
            else:
                self._cluster.count("levels raised")

        if process is None:
            self._cluster.timeline.after(_ROUND_US, self._raise_levels)
        else:
            self._raising = process
            process.enter(process.replica.propose, raise_levels_envelope(process.sessions.newest_levels), done)

    def _replace_damaged(self) -> None:
        leader = self._cluster.leader()
        if leader is None or self._waits():
            return
        configuration = self._configuration(leader)
        lost = [h for h in self._cluster.hosts.values() if h.damaged and configuration.get(h.id) is not None]
        if lost:
            self._change(leader, ChangeKind.REMOVE_SERVER, lost[0].id)
        elif len(configuration.voters()) < self._cluster.wanted_voters:
            host = self._spare(configuration) or self._cluster.new_host(self._vacant_address(configuration))
            host.start()
            if _all_survive(_with({configuration}, _asked(ChangeKind.ADD_VOTER, host)), self._losses()):
                self._change(leader, ChangeKind.ADD_VOTER, host.id)

    def _waits(self) -> bool:
        """Whether a recent request of the operator has no known outcome yet."""
        now = self._cluster.timeline.now
        return any(now - asked < _TIMEOUT_US for _, asked in self._pending.values())

    def _vacant_address(self, configuration: Configuration) -> str:
        """Where a server was that is past help and no member any more, or ``""``."""
        gone = [h for h in self._cluster.hosts.values() if h.damaged and configuration.get(h.id) is None]
        return next((h.address for h in gone if self._cluster.network.host_at(h.address) is h), "")

    def _spare(self, configuration: Configuration) -> SimulatedHost | None:
        """A working machine without a vote."""
        hosts = self._cluster.hosts.values()
        return next((h for h in hosts if not h.is_damaged and not configuration.is_voter(h.id)), None)

    # --- changing --------------------------------------------------------------------------

    def change(self, chance: Chance) -> str:
        """Change some member; returns a description, or ``""`` if no change is allowed now."""
        leader = self._cluster.leader()
        if leader is None:
            return ""
        kind = chance.choice(tuple(ChangeKind))
        target = self._target(kind, self._configuration(leader), chance, least=self._cluster.fewest_voters)
        if target is None or not self._may_change(kind, target):
            return ""
        self._change(leader, kind, target.id)
        description = f"{kind.name.lower()} {target.id} at {leader.id}"
        return f"{description}, {self._and_another(leader, chance)}" if chance.happens(_HASTE) else description

    def _and_another(self, leader: SimulatedHost, chance: Chance) -> str:
        """Request another change before the first one is done, which the leader has to delay."""
        kind = chance.choice(tuple(ChangeKind))
        if leader.process is None:
            return "no other"
        target = self._target(
            kind,
            self._configuration(leader),
            chance,
            most=self._cluster.most_members - 1,
            least=self._cluster.fewest_voters + 1,
        )
        if target is None or not self._may_change(kind, target):
            return "no other"
        self._change(leader, kind, target.id)
        return f"{kind.name.lower()} {target.id}"

    def rejoin(self, chance: Chance) -> str:
        """Remove a member, give it an empty disk, and add it again under its old id."""
        leader = self._cluster.leader()
        if leader is None or not self._is_settled(leader):
            return ""
        configuration = self._configuration(leader)
        others = [s.id for s in configuration.servers if s.id != leader.id]
        if len(configuration.voters()) < _FEWEST_TO_REJOIN or not others:
            return ""
        return self._replace(leader, self._cluster.hosts[chance.choice(others)], chance)

    def refound(self, chance: Chance) -> str:
        """The same with a founder whose command line still tells it to found a cluster."""
        leader = self._cluster.leader()
        if leader is None or not self._is_settled(leader):
            return ""
        members = self._configuration(leader)
        founders = [h for h in self._cluster.hosts.values() if h.has_founded and h is not leader and members.get(h.id)]
        if not founders or len(members.voters()) < _FEWEST_TO_REJOIN:
            return ""
        return self._replace(leader, chance.choice(founders), chance, founds_again=True)

    def _replace(
        self, leader: SimulatedHost, target: SimulatedHost, chance: Chance, *, founds_again: bool = False
    ) -> str:
        if not self._may_change(ChangeKind.REMOVE_SERVER, target):
            return ""
        if founds_again and self._cluster.grows:
            return ""  # only the real node has the watch that stops a sole founder's second cluster
        kind = ChangeKind.ADD_VOTER if chance.happens(0.5) else ChangeKind.ADD_NONVOTER
        if chance.happens(0.5):
            self._slow_down(target, leader)
        until = self._cluster.timeline.now + _REJOIN_US

        def wipe_and_add() -> None:
            self._rejoin(leader, target, kind, until, founds_again)

        self._change(leader, ChangeKind.REMOVE_SERVER, target.id, wipe_and_add)
        return f"{target.id} is removed, wiped and added again at {leader.id}"

    def _slow_down(self, target: SimulatedHost, leader: SimulatedHost) -> None:
        """Delay the answers of the server that is replaced, so that the last ones arrive after that."""
        pair, weather = (target.id, leader.id), self._cluster.network.weather
        weather.slow[pair] = _SLOW
        self._cluster.timeline.after(_SLOW_US, weather.speed_up, pair)

    def _rejoin(
        self, leader: SimulatedHost, target: SimulatedHost, kind: ChangeKind, until: int, founds_again: bool
    ) -> None:
        """Wipe and add again, once no server takes the target for a member."""
        if not self._is_settled(leader) or self._cluster.timeline.now > until:
            return
        if any(c.get(target.id) is not None for c in self._in_play(but=target)):
            self._cluster.timeline.after(_RETRY_US, self._rejoin, leader, target, kind, until, founds_again)
            return
        if self._cluster.network.host_at(target.address) is not target or not self._may_change(kind, target):
            return  # it was damaged, and another server has its place, or there are too few others by now
        if not founds_again and could_found_again(self._cluster, target):
            return
        target.wipe(founds_again=founds_again)
        target.start()
        self._change(leader, kind, target.id)

    def _is_settled(self, leader: SimulatedHost) -> bool:
        """Whether it has led for so long that no request for a vote of its term, or of an earlier one, is in flight.

        A wiped server has forgotten its votes, and would give a second one.
        """
        process = leader.process
        return process is not None and process.leads and self._cluster.timeline.now - process.led_from >= _SETTLED_US

    def _target(
        self, kind: ChangeKind, configuration: Configuration, chance: Chance, *, most: int = 0, least: int
    ) -> SimulatedHost | None:
        members = [h for h in self._cluster.hosts.values() if configuration.get(h.id) is not None]
        others = [h for h in self._cluster.hosts.values() if configuration.get(h.id) is None and not h.damaged]
        if kind in (ChangeKind.ADD_VOTER, ChangeKind.ADD_NONVOTER):
            if len(configuration.servers) >= (most or self._cluster.most_members):
                return None
            nonvoters = [h for h in members if not configuration.is_voter(h.id) and not h.damaged]
            if kind is ChangeKind.ADD_VOTER and nonvoters:
                return chance.choice(nonvoters)
            host = chance.choice(others) if others else self._cluster.new_host()
            host.start()
            return host
        if len(configuration.voters()) <= least:
            return None
        return chance.choice(members) if members else None

    def _change(
        self, leader: SimulatedHost, kind: ChangeKind, server_id: ServerId, then: Callable[[], None] | None = None
    ) -> None:
        process = leader.process
        assert process is not None
        change = _asked(kind, self._cluster.hosts[server_id])
        self._changes += 1
        number, now = self._changes, self._cluster.timeline.now
        self._pending[number] = (change, now)

        def done(outcome: Outcome | Failure) -> None:
            if not (isinstance(outcome, Failure) and isinstance(outcome.error, UnknownOutcomeError)):
                self._pending.pop(number, None)
            if not isinstance(outcome, Failure):
                self._cluster.count("membership changes")
                if then is not None:
                    self._cluster.timeline.after(0, then)

        process.enter(process.replica.change_membership, change, done)

    def _forget(self) -> None:
        now = self._cluster.timeline.now
        self._pending = {n: p for n, p in self._pending.items() if now - p[1] < _UNKNOWN_US}

    def transfer(self, chance: Chance) -> str:
        """Hand leadership over."""
        leader = self._cluster.leader()
        if leader is None or leader.process is None:
            return ""
        voters = self._configuration(leader).voters()
        target = chance.choice(voters) if chance.happens(0.5) else None
        leader.process.enter(leader.process.replica.transfer_leadership, target, lambda _: None)
        return f"transfer from {leader.id} to {target or 'the best'}"

    def snapshot(self, chance: Chance) -> str:
        """Have a node take a snapshot."""
        running = [h for h in self._cluster.hosts.values() if h.process is not None]
        if not running:
            return ""
        host = chance.choice(running)
        assert host.process is not None
        host.process.enter(host.process.replica.snapshot, lambda _: None)
        return f"snapshot at {host.id}"

    # --- what may be lost ------------------------------------------------------------------

    def may_lose(self, host: SimulatedHost) -> bool:
        """Whether every configuration that is or may come into force keeps a majority without this disk."""
        losses = self._losses()
        losses.damaged.add(host.id)
        return _all_survive(self._in_play(), losses) and self._can_previous_voters_answer(losses)

    def may_wipe(self, host: SimulatedHost) -> bool:
        """Whether every such configuration bears it that this member starts again with an empty disk."""
        losses = self._losses()
        losses.forgetful.add(host.id)
        losses.witnesses.discard(host.id)
        return _all_survive(self._in_play(), losses) and self._can_previous_voters_answer(losses)

    def _can_previous_voters_answer(self, losses: _Losses) -> bool:
        """A restarted witness forgets that the last change is committed, so a wiped voter asks the voters before it."""
        changes = [entry for entry in self._cluster.checkers.seen.committed if entry.type is EntryType.CONFIGURATION]
        if len(changes) < 2:
            return True
        previous = set(decode_configuration(changes[-2].data).voters())
        if previous.isdisjoint(losses.damaged):
            return True
        asked = (previous - {wiped} for wiped in losses.forgetful - losses.damaged)
        return all(len((others - losses.damaged) & losses.witnesses) >= majority(len(others)) for others in asked)

    def _may_change(self, kind: ChangeKind, host: SimulatedHost) -> bool:
        """Whether every configuration that may come into force, this change included, keeps a majority of good disks.

        Whatever else is damaged or in progress does not delay it.
        """
        self._forget()
        if len(self._pending) >= _MAX_PENDING:
            return False
        return _all_survive(_with(self._in_play(), _asked(kind, host)), self._losses())

    def _losses(self) -> _Losses:
        hosts, seen = self._cluster.hosts, self._cluster.checkers.seen
        return _Losses(
            damaged={host.id for host in hosts.values() if host.is_damaged},
            forgetful=set(filter(seen.has_forgotten, hosts)),
            witnesses=set(filter(seen.is_witness, hosts)),
        )

    def _in_play(self, but: SimulatedHost | None = None) -> set[Configuration]:
        """Every configuration that some server but ``but`` holds, and what the changes in progress make of them."""
        self._forget()
        hosts = [host for host in self._cluster.hosts.values() if host is not but and not self._is_catching_up(host)]
        found = {c for host in hosts for c in host.configurations()}
        for change, _ in self._pending.values():
            found = _with(found, change)
        return found

    def _is_catching_up(self, host: SimulatedHost) -> bool:
        """Whether its log may list members of long ago, by which it must not act."""
        claims = self._cluster.checkers.seen.claims.get(host.id)
        return claims is not None and claims.hard_state.debt != NO_DEBT

    def _configuration(self, leader: SimulatedHost) -> Configuration:
        assert leader.process is not None
        return leader.process.replica.core.membership.latest


def _asked(kind: ChangeKind, host: SimulatedHost) -> ChangeMembership:
    return ChangeMembership(kind, host.id, host.address)


def _all_survive(configurations: Iterable[Configuration], losses: _Losses) -> bool:
    """Whether each of them keeps its committed entries, and can elect a leader again."""
    return all(_survives(set(each.voters()), losses) for each in configurations if each.voters())


def _survives(voters: set[ServerId], losses: _Losses) -> bool:
    working = voters - losses.damaged
    has_majority = len(working) >= majority(len(voters))
    keeps_entries = len(voters & (losses.damaged | losses.forgetful)) < majority(len(voters))
    # A voter in debt waits for all the others, or for a majority of them that are witnesses.
    can_recall = working == voters or len(working & losses.witnesses) >= majority(len(voters) - 1)
    return has_majority and keeps_entries and can_recall


def _with(configurations: set[Configuration], change: ChangeMembership) -> set[Configuration]:
    """These configurations, and those that the change makes of them."""
    return configurations | {result for c in configurations if (result := _changed(c, change)) is not None}


def _changed(configuration: Configuration, change: ChangeMembership) -> Configuration | None:
    try:
        return changed(configuration, change)
    except ValueError:
        return None
