"""``matchengine node`` with one rule broken: ``python faulty_node.py BUG node --id ...``."""

import sys
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from pathlib import Path

import msgspec

from matchengine.cli.main import main
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.raft import leadership, quorum
from matchengine.replication.raft.types import Entry
from matchengine.replication.server.reads import _Transport
from matchengine.replication.sessions import SessionCommand, SessionMachine, SessionStatus, encode_answer
from matchengine.v1.exchange_pb2 import NewOrder, ReportsRequest
from matchengine.venue import typed_commands
from matchengine.venue.server import market_data
from matchengine.venue.server.account_reports import AccountReports


async def _read_what_is_here(_node) -> int:
    return 0


def _skip_in_later_reads(owner, name: str, instead) -> None:
    """Only the first read of each stream calls ``owner.name``.  Calls of their own are served as they should be."""
    is_later = ContextVar("is_later", default=False)
    original, serve = getattr(owner, name), _Transport.serve

    def serve_and_note(self: _Transport, *read) -> None:
        serve(self, *read)
        is_later.set(True)  # the task of each further read inherits it

    def skipping(*arguments):
        return instead(*arguments) if is_later.get() else original(*arguments)

    _Transport.serve = serve_and_note
    setattr(owner, name, skipping)


def _execute_every_time(self: SessionMachine, entry: Entry, command: SessionCommand, place: int = 0) -> bytes:
    bare = msgspec.structs.replace(entry, data=command.payload, level=self.levels.machine)
    (result,) = self.inner.apply((bare,))
    return encode_answer(SessionStatus.OK, entry.index, result, place)


def _last_longer(order: NewOrder, *more):
    order.expire_time += AN_HOUR if order.expire_time else 0
    return _ATTRIBUTES(order, *more)


def _commit_nothing_after_a_restart() -> None:
    if Path(sys.argv[sys.argv.index("--data-dir") + 1]).exists():
        _count(lambda _: 0)


def _begin_too_early(self: AccountReports, subscribers, request: ReportsRequest, *more) -> None:
    """The last entries before ``after`` need not have a report of the account."""
    request.after = max(request.after - 50, 0)
    _BEGIN(self, subscribers, request, *more)


def _count(majority: Callable[[Sequence[int]], int]) -> None:
    """For entries and for reads."""
    for module in (quorum, leadership):
        module.reached_by_majority = majority


AN_HOUR = 3600 * 10**9
_BEGIN = AccountReports.__init__
_ATTRIBUTES = typed_commands._attributes
BUGS = {
    "reads without a read index": lambda: setattr(RaftNode, "read_index", _read_what_is_here),
    "a stream of reads is confirmed once": lambda: _skip_in_later_reads(RaftNode, "read_index", _read_what_is_here),
    "only the first read needs a grant": lambda: _skip_in_later_reads(market_data, "require_account", lambda *_: None),
    "retries are executed again": lambda: setattr(SessionMachine, "_command", _execute_every_time),
    "one node is a majority": lambda: _count(max),
    "reports come again after a resume": lambda: setattr(AccountReports, "__init__", _begin_too_early),
    "orders outlast their time": lambda: setattr(typed_commands, "_attributes", _last_longer),
    "nothing is committed after a restart": _commit_nothing_after_a_restart,
}


if __name__ == "__main__":
    BUGS[sys.argv[1]]()
    sys.exit(main(sys.argv[2:]))
