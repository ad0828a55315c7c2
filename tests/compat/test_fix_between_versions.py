"""FIX gateways of the previous release and of today serve one session in turn, before a node of either version."""

from contextlib import ExitStack

import pytest
from deployment import command_of, deployed_node
from exchange_under_test import COMMAND

from git_history import PREVIOUS, RELEASES, program_at
from tiers import nightly

pytestmark = pytest.mark.ci


@pytest.fixture
def released(tmp_path_factory):
    """The command of the previous release."""
    return command_of(program_at(RELEASES[PREVIOUS], tmp_path_factory))


def hear(client, count):
    """The next answers, without those that repeat what the client has heard at another gateway."""
    told = []
    while len(told) < count:
        (message,) = client.expect(1)
        if message.get(97) != "Y" and message.get(11).startswith(client.prefix):
            told.append(" ".join([message.type, *filter(None, map(message.get, (150, 39, 151, 102, 103)))]))
    return told


def trade(alice, bob, prefix):
    """Alice's order is replaced and filled, too late to be cancelled; she leaves another one open."""
    alice.prefix = bob.prefix = prefix
    alice.order(f"{prefix}a", 1, 5, "10")
    alice.replace(f"{prefix}b", f"{prefix}a", 1, 4, "11")
    alice.order(f"{prefix}b", 1, 1, "9")
    assert hear(alice, 3) == ["8 0 0 5", "8 5 0 4", "8 8 0 4 6"]
    bob.order(f"{prefix}s", 2, 4, "11")
    assert hear(bob, 2) == ["8 0 0 4", "8 F 2 0"]
    alice.cancel(f"{prefix}c", f"{prefix}b", 1)
    alice.order(f"{prefix}rests", 1, 1, "9")
    assert hear(alice, 3) == ["8 F 2 0", "9 2 0", "8 0 0 1"]


def take_turns(deployment, gateways):
    alice = deployment.fix_client("ALICE")
    bob = deployment.fix_client("BOB")
    with ExitStack() as at_end:
        for turn, address in enumerate(gateways):
            for client in (alice, bob):
                client.address = address
                at_end.callback(client.disconnect)
                client.log_on()
            trade(alice, bob, f"{turn}-")
            if turn:
                alice.cancel(f"{turn}-earlier", f"{turn - 1}-rests", 1)
                assert hear(alice, 1) == ["8 4 4 0"]
    assert [len(client.reported("F")) for client in (alice, bob)] == [len(gateways)] * 2


@pytest.mark.parametrize("is_node_released", [True, *nightly([False])])
async def test_a_session_moves_between_the_gateways_of_both_versions(tmp_path, released, is_node_released):
    async with (
        deployed_node(tmp_path, released if is_node_released else COMMAND) as deployment,
        deployment.fix_gateway(released) as old,
        deployment.fix_gateway(COMMAND) as new,
    ):
        take_turns(deployment, [old, new, old])
