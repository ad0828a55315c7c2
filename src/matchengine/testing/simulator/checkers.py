"""The checkers: each has one rule, and is called for every step that could break it.

A checker is a class with any of the hooks below.  :class:`Checkers` calls them, and can be told to do without some
of them, which is how it is shown that every one is needed.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Any, ClassVar, Final

from matchengine.errors import MatchEngineError, StorageError
from matchengine.replication.ingress import timers
from matchengine.replication.ingress.watches import Update
from matchengine.replication.raft.messages import Request, Response
from matchengine.replication.raft.ready import SoftState, Write
from matchengine.replication.raft.types import NO_DEBT, Entry, Index, Restored, Role, ServerId, Term
from matchengine.replication.sessions import SessionAnswer, SessionCommand
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.testing.simulator.clients import BegunRead, SimulatedClient, Ticket
from matchengine.testing.simulator.context import Context, Moment
from matchengine.testing.simulator.gateway_requests import Request as GatewayRequest
from matchengine.testing.simulator.gateway_requests import RequestOutcome
from matchengine.testing.simulator.host import SimulatedHost
from matchengine.testing.simulator.invariants import COMMITTED_IN_ORDER, Claims, InvariantError, Seen, View
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.shared_reads import Question
from matchengine.testing.simulator.simulated_process import ProcessHost, SimulatedProcess
from matchengine.testing.simulator.watchers import SimulatedWatcher
from matchengine.venue.leader_entries import PAYOUT_SESSION

#: Counts each execution at each node.
TIMER_COMMANDS: Final = "commands of timers"
_HOOKS: Final = (
    "started",
    "imagined",
    "imagined_files",
    "installing",
    "voted",
    "saved",
    "ticked",
    "changed",
    "committed",
    "applied",
    "executed",
    "restored",
    "acknowledged",
    "turned_away",
    "read",
    "judged",
    "watched",
    "stopped",
    "refused",
    "sent",
    "answered",
    "confirmed",
    "over",
    "issued",
    "requested",
    "told",
    "asked",
    "proposed",
    "settled",
)


class Checker:
    """One rule.  ``changed`` follows every event in which role, term, log or commit index of a process changed."""

    name: ClassVar[str] = ""

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        self.context = context
        self.seen = seen
        self.oracle = oracle

    def broken(self, text: str) -> None:
        """Fail the run, because the rule is broken."""
        raise InvariantError(self.name, text)


class Checkers:
    """All checkers but those in ``without``; they observe machines and clients.

    ``elected`` is called with each server that begins to lead.
    """

    def __init__(
        self,
        context: Context,
        kinds: Iterable[type[Checker]],
        without: Collection[str],
        elected: Callable[[ServerId], None],
    ) -> None:
        self.context = context
        self.seen = Seen()
        self.oracle = Oracle(context)
        self._elected = elected
        self._acknowledged: Index = 0
        #: The newest entry with the command of a timer that any node has executed.
        self.last_timer_index: Index = 0
        self.checkers = [kind(context, self.seen, self.oracle) for kind in kinds if kind.name not in without]
        self._hooks: dict[str, list[Callable[..., None]]] = {
            hook: [getattr(c, hook) for c in self.checkers if hasattr(c, hook)] for hook in _HOOKS
        }
        self._applied = self._hooks["applied"]
        self._changed = self._hooks["changed"]
        self._ticked = self._hooks["ticked"]
        self._sent = self._hooks["sent"]
        self._answered = self._hooks["answered"]

    # --- a process's life ------------------------------------------------------------------

    def started(self, process: SimulatedProcess, restored: Restored) -> None:
        """``process`` has read ``restored`` from its disk."""
        self._notify("started", process, restored)
        self.seen.claims[process.id] = Claims(restored)
        self.seen.vote(process.id, restored.hard_state)
        view = process.view = View()
        view.term = restored.hard_state.term

    def imagined(self, process: SimulatedProcess, files: SimulatedFileSystem, restored: Restored) -> None:
        """``process`` would find ``restored`` in ``files`` if the power went now."""
        self._notify("imagined", process, restored)
        self._notify("imagined_files", process, files, restored)

    def installing(self, process: SimulatedProcess, index: Index) -> None:
        """``process`` is about to make the snapshot of another node durable."""
        self._notify("installing", process, index)

    def ended(self, process: SimulatedProcess) -> None:
        """``process`` has ended."""
        if process.view is not None:
            process.view = None
            self.seen.claims[process.id].crash()

    def wiped(self, host: SimulatedHost) -> None:
        """The server has an empty disk, on purpose."""
        self.seen.wipe(host.id)

    def stopped(self, process: SimulatedProcess, error: Exception) -> None:
        """The node has stopped itself; what a checker has found in the state machine is behind its stop."""
        if isinstance(error, InvariantError):
            raise error
        self._notify("stopped", process, error)

    def refused(self, host: ProcessHost, error: StorageError) -> None:
        """The node would not start on what it found."""
        self._notify("refused", host, error)
        if host.is_damaged:
            host.damaged = str(error)

    def ticked(self, process: SimulatedProcess) -> None:
        """A tick has passed for ``process``."""
        for hook in self._ticked:
            hook(process)

    # --- messages --------------------------------------------------------------------------

    def sent(self, process: SimulatedProcess, request: Request) -> None:
        """A request of ``process`` leaves."""
        for hook in self._sent:
            hook(process, request)

    def answered(self, process: SimulatedProcess, sender: ServerId, request: Request, response: Response) -> None:
        """The answer of ``process`` to ``sender`` leaves."""
        for hook in self._answered:
            hook(process, sender, request, response)

    # --- the disk --------------------------------------------------------------------------

    def submitted(self, process: SimulatedProcess, write: Write) -> None:
        """The core has asked for ``write``."""
        self.seen.claims[process.id].pending.append(write)

    def written(self, process: SimulatedProcess, writes: list[Write]) -> None:
        """The storage says that ``writes`` are durable."""
        claims = self.seen.claims[process.id]
        for write in writes:
            claims.written(write)
            if write.hard_state is not None:
                self.seen.vote(process.id, write.hard_state)
                self._notify("voted", process, write.hard_state)
        if any(write.hard_state is not None for write in writes):
            self._notify("saved", process)
        if claims.hard_state.debt != NO_DEBT and claims.last_index:
            self.context.traps.comes(Moment.CATCHING_UP, process.id)

    # --- the core --------------------------------------------------------------------------

    def check(self, process: SimulatedProcess) -> None:
        """Check ``process`` after an event."""
        view = process.view
        if view is None:
            return
        core = process.core
        log = core.log
        if (
            log.commit == view.commit
            and log.last_index == view.last_index
            and core.term == view.term
            and core.role is view.role
            and log.last_term == view.last_term
        ):
            return
        self._note_commit(process, view.commit)
        if core.role is Role.LEADER:
            self.seen.won_term = max(self.seen.won_term, core.term)
        for hook in self._changed:
            hook(process, view)
        self._note_moments(process, view)
        view.role, view.term, view.commit = core.role, core.term, log.commit
        view.last_index, view.last_term = log.last_index, log.last_term

    def _note_moments(self, process: SimulatedProcess, view: View) -> None:
        """Spring the traps that wait for what has just happened."""
        comes, server, log = self.context.traps.comes, process.id, process.core.log
        if log.last_index < view.last_index:
            comes(Moment.RESTORING if log.restoring else Moment.TRUNCATED, server)
        elif log.restoring and log.last_index > view.last_index:
            comes(Moment.RESTORING, server)
        if process.core.role is not Role.LEADER:
            return
        if log.commit > view.commit and log.term(view.commit) != log.term(log.commit) == process.core.term:
            comes(Moment.FIRST_COMMIT, server)
        if log.last_index > view.last_index and process.core.membership.latest_index > max(view.last_index, log.commit):
            comes(Moment.CHANGE_PENDING, server)

    def _note_commit(self, process: SimulatedProcess, before: Index) -> None:
        log, seen = process.core.log, self.seen
        for index in range(max(before + 1, log.first_index), log.commit + 1):
            found = log.slice(index, index)
            if not found or found[0].index != index:
                self.context.fail(COMMITTED_IN_ORDER, f"{process.id} commits entry {index} and does not hold it")
                return
            if index > seen.last_committed + 1:
                self.context.fail(
                    COMMITTED_IN_ORDER, f"{process.id} commits {index}, and no node has committed the entry before it"
                )
                return
            if index == seen.last_committed + 1:
                seen.committed.append(found[0])
                seen.committed_in.append(process.core.term)
            for hook in self._hooks["committed"]:
                hook(process, found[0])

    def soft_state(self, process: SimulatedProcess, state: SoftState) -> None:
        """Role, term or leader of a process are new."""
        if state.role is Role.LEADER:
            self.context.count("leaders")
            self._elected(process.id)

    # --- the state machine -----------------------------------------------------------------

    def applied(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """``process`` has applied a command."""
        self.oracle.execute(entry)
        for hook in self._applied:
            hook(process, entry, answer)

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """The machine inside the sessions has executed a command."""
        if entry.client == timers.CLIENT_NAME:
            self.context.count(TIMER_COMMANDS)
            self.last_timer_index = max(self.last_timer_index, entry.index)
        if entry.client == PAYOUT_SESSION and process.leads:
            self.context.traps.comes(Moment.PAYING_OUT, process.id)
        self._notify("executed", process, entry, answer)

    def asked(self, process: SimulatedProcess, command: SessionCommand) -> None:
        """A client wants ``process`` to replicate a command."""
        self._notify("asked", process, command)

    def proposed(self, process: SimulatedProcess, data: bytes) -> None:
        """``process`` proposes an entry with commands of clients."""
        self._notify("proposed", process, data)

    def settled(self, process: SimulatedProcess) -> None:
        """``process`` has applied all that there is, and nothing happens any more."""
        self._notify("settled", process)

    def restored(self, process: SimulatedProcess) -> None:
        """The state of ``process`` was replaced by a snapshot's."""
        self._notify("restored", process)

    # --- the clients -----------------------------------------------------------------------

    def known(self) -> Index:
        """The newest index of which any client knows now; a read that begins now must not miss it."""
        return self._acknowledged

    def acknowledged(self, client: SimulatedClient, ticket: Ticket, sequence: int, answer: SessionAnswer) -> None:
        """A client has the answer to a command."""
        self.context.count("acknowledged")
        self.context.count("gathered", answer.place > 0)
        self._notify("acknowledged", client, ticket, sequence, answer)
        self._acknowledged = max(self._acknowledged, answer.value)

    def turned_away(self, client: SimulatedClient, ticket: Ticket) -> None:
        """A client is told that the leader was too busy for a command."""
        self.context.count("refused for overload")
        self._notify("turned_away", client, ticket)

    def read(self, client: SimulatedClient, read: BegunRead, index: Index, answer: object) -> None:
        """A client has the answer to a read, as of ``index``."""
        self.context.count("reads")
        self._notify("read", client, read, index, answer)
        self._acknowledged = max(self._acknowledged, index)

    def judged(
        self, client: SimulatedClient, node: str, question: Question, known: Index, index: Index, *, is_refused: bool
    ) -> None:
        """A shared read was answered, or refused for lack of a grant; ``known`` as in :class:`BegunRead`."""
        self.context.count("shared reads")
        self.context.count("reads without a grant", is_refused)
        for hook in self._hooks["judged"]:
            hook(client, node, question, known, index, is_refused=is_refused)

    def watched(self, watcher: SimulatedWatcher, update: Update) -> None:
        """``watcher`` has received an update, and is about to take it."""
        self.context.count("watched results", update.answer is not None)
        self._notify("watched", watcher, update)

    def confirmed(self, process: SimulatedProcess, begun: tuple[Term, int]) -> None:
        """A leader gives an index for a read; ``begun``: its term and the number of requests when the read began."""
        self._notify("confirmed", process, begun)

    def over(self, client: SimulatedClient, error: MatchEngineError) -> None:
        """A client's session has ended."""
        self.context.count("sessions over")
        self._notify("over", client, error)

    def issued(self, client: SimulatedClient, command: bytes) -> None:
        """A client is about to send a command."""
        self._notify("issued", client, command)

    def requested(self, request: GatewayRequest) -> None:
        """A bot has made a new request."""
        self._notify("requested", request)

    def told(self, gateway: SimulatedClient, request: GatewayRequest, outcome: RequestOutcome) -> None:
        """A gateway has the outcome of a request."""
        self.context.count(f"requests of gateways: {outcome.status.name.lower()}")
        self._notify("told", gateway, request, outcome)
        self._acknowledged = max(self._acknowledged, outcome.index)

    def _notify(self, hook: str, *args: Any) -> None:
        for listener in self._hooks[hook]:
            listener(*args)
