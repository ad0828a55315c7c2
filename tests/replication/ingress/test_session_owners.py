"""A node that is behind the log finds out whose a session is, before it lets anybody use it or refuses its owner."""

import pytest
from library_nodes import Words

from matchengine.replication.admission.caller import CALLER
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL, Levels
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import SessionMachine, SessionStatus, open_envelope, raise_levels_envelope


class Lagging:
    """Applies what is in the log only when it is asked for a read index."""

    is_leader = True
    machine_is_readable = True

    def __init__(self, *log):
        self.machine = SessionMachine(Words())
        self.log = [Entry(index, 1, data=data) for index, data in enumerate(log, 1)]

    async def read_index(self):
        self.machine.apply(self.log)
        self.log = []
        return 9


@pytest.mark.parametrize(
    ("name", "caller", "status"),
    [
        ("trader tom", "trader tom", SessionStatus.OK),
        ("trader tom/desk", "trader tom", SessionStatus.OK),
        ("trader tom", "trader tommy", SessionStatus.UNKNOWN_SESSION),
        ("trader tommy", "trader tom", SessionStatus.UNKNOWN_SESSION),
        ("trader tom", "admin tom", SessionStatus.UNKNOWN_SESSION),
        ("", "trader tom", SessionStatus.UNKNOWN_SESSION),
        ("anything", "", SessionStatus.OK),
    ],
)
async def test_a_session_that_is_not_applied_yet_is_judged_when_it_is(name, caller, status):
    node = Lagging(raise_levels_envelope(Levels(NEWEST_LIBRARY_LEVEL, 0)), open_envelope(name, 77))
    CALLER.set(caller)
    assert await SessionRequests(node, node.machine).resume(77) is status
