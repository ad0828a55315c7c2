"""How a server with an empty disk learns from the other voters what it may have promised.

Such a server may be new, or it may have lost its disk, and with it votes and entries that others rely on.  It cannot
tell which.  So it takes no part until a majority of the *other* voters have reported their terms and their last
entries.  Every majority that included the server also includes one of these witnesses.  Their highest term therefore
covers each election that was won with its vote, and their best log covers each entry that was committed with its help.
``debt.py`` holds the server to both.

For a server that is being added, the other voters are the old configuration, whose majority the change needs anyway.

A caller may be of another cluster, in which this server's address once belonged to a member.  So a report is believed
only if it lists this server, or if a believed report has listed its sender, whose log may be behind.

Rules of this file.  A report counts only if it was asked for after the server's start.  The voters and the debt come
from the same report: a majority of a newer configuration may lack an entry that an older one has committed.
"""

from collections.abc import Mapping
from typing import Final

import msgspec

from matchengine.replication.raft.messages import Recalled
from matchengine.replication.raft.quorum import is_quorum
from matchengine.replication.raft.types import NO_DEBT, Configuration, Position, Server, ServerId, Suffrage, Term

#: The entry that every founder writes by itself.  A log that ends there has no history.
_FOUNDING_ENTRY: Final = Position(1, 1)


class PeerReport(msgspec.Struct, frozen=True):
    """What a server says about itself: its term, its last entry, and its latest configuration.

    ``previous`` is the configuration before that, unless the server knows that the latest one is committed.
    """

    term: Term
    last: Position
    configuration: Configuration
    has_debt: bool = False
    previous: Configuration = Configuration()

    @property
    def is_witness(self) -> bool:
        """Whether the server remembers what it has promised.  One without history may have lost its disk as well."""
        return self.last > _FOUNDING_ENTRY and not self.has_debt

    @property
    def members(self) -> tuple[Server, ...]:
        """The servers of both configurations; of one that is in both, the latest comes last."""
        return (*self.previous.servers, *self.configuration.servers)


#: Stands for the report of a program that offers no way to ask it.  To wait for such a report would be to wait forever.
CANNOT_TELL: Final = PeerReport(0, Position(0, 0), Configuration())


def awaiting_text(addresses: Mapping[ServerId, str]) -> str:
    """What to tell an operator about a server that awaits the voters at these addresses; the text lacks its subject."""
    voters = ", ".join(f"{voter} at {address}" for voter, address in addresses.items())
    return f"has no data, so it has to ask the voters first, and its calls to {voters} get no answer"


class Recall:
    """The reports that the server ``own_id`` has gathered.  Its driver keeps asking :attr:`servers`."""

    def __init__(self, own_id: ServerId) -> None:
        self._own_id = own_id
        self._reports: dict[ServerId, PeerReport] = {}
        #: The reports of servers that are not known to be of this cluster.
        self._doubted: dict[ServerId, PeerReport] = {}
        #: The servers that are known to be of this cluster, by id, and by address for those that announce no id.
        self._fellows = {own_id}
        #: Who has last called from each address.
        self._callers: dict[str, ServerId] = {}
        #: Whom to ask: the callers, and the voters that the reports name.
        self.servers: dict[ServerId, Server] = {}
        #: Whether any report has shown that the cluster is past its founding.
        self.has_seen_history = False

    def founded(self, founders: Configuration) -> None:
        """Take the configuration in the log of a server whose debt is unknown: that of its founding entry, or none.

        With a known debt, its own log must not count: a log that is catching up lists members of long ago.
        """
        if founders.servers:
            self.heard(self._own_id, PeerReport(1, _FOUNDING_ENTRY, founders, has_debt=True))

    def called_by(self, caller: Server) -> None:
        """Ask ``caller`` from now on, at the address that it has announced.  An empty server knows nobody else."""
        if caller.id != self._own_id:
            self.servers[caller.id] = caller
            self._callers[caller.address] = caller.id

    def heard(self, peer: ServerId, report: PeerReport) -> None:
        """Take the newest report of ``peer``."""
        self._doubted[peer] = report
        while believed := [each for each, told in self._doubted.items() if self._is_of_own_cluster(each, told)]:
            for each in believed:
                self._believe(each, self._doubted.pop(each))
        for voter in self._other_voters():
            is_reached = voter.id in self._reports and voter.id in self.servers
            if not is_reached:
                self.servers[voter.id] = voter

    def _is_of_own_cluster(self, peer: ServerId, report: PeerReport) -> bool:
        lists_this_server = any(member.id == self._own_id for member in report.members)
        return lists_this_server or peer in self._fellows or report is CANNOT_TELL

    def _believe(self, peer: ServerId, report: PeerReport) -> None:
        self._reports[peer] = report
        self.has_seen_history |= report.last > _FOUNDING_ENTRY
        self._fellows.add(peer)
        for member in report.members:
            self._fellows |= {member.id, member.address}

    def missed(self, peer: ServerId) -> None:
        """Forget the report of a peer that no longer answers, because its last entries may be gone for good."""
        self._reports.pop(peer, None)
        self._doubted.pop(peer, None)

    @property
    def strangers(self) -> frozenset[str]:
        """The addresses of the callers that are not known to be of this cluster."""
        return frozenset(address for address, caller in self._callers.items() if caller not in self._fellows)

    @property
    def awaited(self) -> tuple[ServerId, ...]:
        """The other voters whose reports are missing; the silent callers, as long as no report names any voters."""
        knows_voters = bool(self._best().configuration.servers)
        possible_voters = [server for server in self.servers.values() if server.id not in self._doubted]
        needed = self._other_voters() if knows_voters else possible_voters
        return tuple(server.id for server in needed if server.id not in self._reports)

    @property
    def is_founding(self) -> bool:
        """Whether the reports show a founding entry, and none has ever shown more."""
        return self._best().last == _FOUNDING_ENTRY and not self.has_seen_history

    def conclusion(self) -> Recalled | None:
        """The most that the server may have promised, or None while the reports cannot tell."""
        reports = self._reports
        best = self._best()
        voters = best.configuration.voters()
        if not voters:
            return Recalled(NO_DEBT, 0) if CANNOT_TELL in reports.values() else None
        witnesses = [peer for peer, report in reports.items() if report.is_witness]
        # A deposed leader's change may never be committed, while the previous voters have gone on without it.
        previous_others = self._others_in(best.previous)
        has_previous_witnesses = not previous_others or is_quorum(witnesses, previous_others)
        has_witnesses = has_previous_witnesses and is_quorum(witnesses, self._others_in(best.configuration))
        # Founders have no witness to ask, and must be able to begin with a plain majority.
        is_founding = not self.has_seen_history and is_quorum(reports, voters)
        # If all have answered, there is no more to learn, even if some of them have lost their disks too.
        have_all_answered = not self.awaited and self._is_vouched_for(best)
        if not (has_witnesses or is_founding or have_all_answered):
            return None
        return Recalled(best.last, max(report.term for report in reports.values()))

    def _others_in(self, configuration: Configuration) -> list[ServerId]:
        return [voter for voter in configuration.voters() if voter != self._own_id]

    def _is_vouched_for(self, report: PeerReport) -> bool:
        """Whether a server without a debt stands behind the voters in ``report``.

        A log that is catching up lists members of long ago, perhaps only a founder that has lost its disk as well.
        """
        of_voters = [each for peer, each in self._reports.items() if report.configuration.is_voter(peer)]
        return any(not each.has_debt for each in (report, *of_voters))

    def _best(self) -> PeerReport:
        return max(self._reports.values(), key=lambda report: report.last, default=CANNOT_TELL)

    def _other_voters(self) -> list[Server]:
        voters = {each.id: each for each in self._best().members if each.suffrage is Suffrage.VOTER}
        return [voter for voter in voters.values() if voter.id != self._own_id]
