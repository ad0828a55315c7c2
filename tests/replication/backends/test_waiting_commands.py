"""Commands that wait for their group are not overtaken by what the node is asked next."""

import pytest

from async_waiting import until
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership


@pytest.mark.ci
async def test_neither_a_change_of_members_nor_a_transfer_overtakes_a_command(nodes):
    first = await nodes.led("a")
    second = await nodes.join(first, "b")
    waiting = first.propose(b"x")
    index = await first.change_membership(ChangeMembership(ChangeKind.REMOVE_SERVER, "nobody"))
    assert (await waiting).index < index
    first.propose(b"y").cancel()  # its answer may be lost with the leadership
    await first.transfer_leadership("b")
    await until(lambda: second.machine.commands == [b"x", b"y"])
