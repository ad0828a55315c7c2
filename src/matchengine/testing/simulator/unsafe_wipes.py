"""The situations in which asking the other voters does not protect a wiped server, so that the simulator avoids them.

``docs/internals/adr/0024-an-empty-node-asks-first.md`` lists the cases that remain unsafe.
"""

from collections.abc import Collection
from itertools import pairwise
from typing import Final

from matchengine.replication.raft.configuration import decode_configuration
from matchengine.replication.raft.types import Configuration, Entry, EntryType, Role, ServerId
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.host import SimulatedHost
from matchengine.testing.simulator.invariants import Claims
from matchengine.testing.simulator.simulated_process import SimulatedProcess

#: Up to this many voters, a majority of the others is all of them.
_MAX_ALL_ASKED: Final = 3


def could_found_again(cluster: Cluster, wiped: SimulatedHost) -> bool:
    """Whether a majority of several founders would be without history, and so take the cluster for a new one."""
    claims = cluster.checkers.seen.claims
    founders = cluster.founders
    blank = [each for each in founders if each == wiped.id or each not in claims or claims[each].last_index <= 1]
    return len(founders) > 1 and _is_majority(blank, founders)


def has_unseen_change(cluster: Cluster, wiped: SimulatedHost) -> bool:
    """Whether enough witnesses of an earlier configuration lack the committed change that has ended it."""
    changes = [entry for entry in cluster.checkers.seen.committed if entry.type is EntryType.CONFIGURATION]
    return any(
        _could_hide(cluster, wiped, decode_configuration(before.data), change) for before, change in pairwise(changes)
    )


def has_abandoned_change(cluster: Cluster, wiped: SimulatedHost) -> bool:
    """Whether enough witnesses lag by the members of a deposed leader's change, which will never be committed."""
    seen = cluster.checkers.seen
    if not seen.committed:
        return False
    newest = seen.committed[-1]
    agreed = [decode_configuration(entry.data) for entry in seen.committed if entry.type is EntryType.CONFIGURATION]
    laggards = [host for host in cluster.hosts.values() if _is_witness_without(cluster, host.id, newest)]
    held = [each for host in laggards for each in host.configurations()]
    return any(_could_hide(cluster, wiped, each, newest) for each in held if each != agreed[-1])


def is_last_without_debt(cluster: Cluster, wiped: SimulatedHost) -> bool:
    """Whether all other voters are in debt, as a new one is.  None could vouch, so all would wait for an operator."""
    is_in_debt = cluster.checkers.seen.is_in_debt
    without_debt = ([voter for voter in each.voters() if not is_in_debt(voter)] for each in wiped.configurations())
    return [wiped.id] in without_debt


def _could_hide(cluster: Cluster, wiped: SimulatedHost, configuration: Configuration, entry: Entry) -> bool:
    """Whether enough of the other voters in ``configuration`` would answer without knowing of ``entry``.

    A majority is enough if they are witnesses.  If all of them answer, some may be in debt.
    """
    claims = cluster.checkers.seen.claims
    others = [voter for voter in configuration.voters() if voter != wiped.id]
    witnesses = [voter for voter in others if _is_witness_without(cluster, voter, entry)]
    is_held = any(claims[voter].holds(entry.index, entry.term) for voter in others if voter in claims)
    do_all_lack_it = bool(witnesses) and not is_held
    return _is_majority(witnesses, others) or do_all_lack_it


def _is_witness_without(cluster: Cluster, server: ServerId, entry: Entry) -> bool:
    seen = cluster.checkers.seen
    can_answer = not cluster.hosts[server].damaged
    return can_answer and seen.is_witness(server) and not seen.claims[server].holds(entry.index, entry.term)


def has_open_promise(cluster: Cluster, wiped: SimulatedHost) -> bool:
    """Whether a server that need not be asked may yet count a vote or an acknowledgement from a disk that is gone."""
    disks = cluster.checkers.seen.pasts[wiped.id].disks
    running = [host.process for host in cluster.hosts.values() if host.process is not None]
    return any(_may_count(process, disk) for process in running for disk in disks)


def _may_count(process: SimulatedProcess, disk: Claims) -> bool:
    core = process.core
    if len(core.membership.voters) <= _MAX_ALL_ASKED:
        return False
    if core.role is Role.CANDIDATE:
        return core.term <= disk.hard_state.term
    uncommitted = core.log.slice(core.log.commit + 1, core.log.last_index) if core.role is Role.LEADER else ()
    return any(disk.holds(entry.index, entry.term) for entry in uncommitted if entry.term == core.term)


def _is_majority(some: Collection[ServerId], voters: Collection[ServerId]) -> bool:
    return 2 * len(some) > len(voters)
