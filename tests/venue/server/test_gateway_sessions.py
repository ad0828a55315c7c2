"""Sessions between gateways and their clients, over the service: who may use them, and what a request is."""

import asyncio

import pytest

from matchengine.errors import ForbiddenError, RefusedError, SessionRefusedError
from matchengine.exchange.layout import COMMAND
from matchengine.replication.admission.caller import CALLER
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY
from matchengine.venue.server.gateway_sessions import require_gateway
from matchengine.venue.typed_commands import _ordered_changes

CLAIM, STORE = pb.SESSION_ACTION_CLAIM, pb.SESSION_ACTION_STORE


def change(action, name="X/ALICE", **numbers):
    return pb.GatewaySessionChange(action=action, session=pb.GatewaySession(name=name, **numbers))


def order(name, **more):
    """A stop-limit order, which takes two records."""
    new = pb.NewOrder(text_id=name, symbol="ACME", side=BUY, ord_type=pb.ORD_TYPE_STOP_LIMIT, quantity="0.1")
    new.price, new.stop_price, new.time_in_force = "1", "0.95", pb.TIME_IN_FORCE_GTC
    return pb.Command(account=1, new_order=new, **more)


async def test_only_the_last_gateway_trades_for_its_clients(trading):
    async with trading() as (client, reader):
        (session,) = await client.change_gateway_sessions([change(CLAIM)])
        assert session == pb.GatewaySession(name="X/ALICE", epoch=1)
        session.next_in = 3
        others = [order("a-1"), order("a-2", session=session, session_commands=2), order("a-3"), order("a-4")]
        assert [report.exec_type for report in await client.send(others)] == 4 * ["0"]
        assert list((await reader.gateway_sessions()).sessions) == [session]
        await client.change_gateway_sessions([change(CLAIM)])
        session.next_in = 9
        others = [order("b-1"), order("b-2", session=session, session_commands=2), order("b-3"), order("b-4")]
        told = [(report.text_id, report.reason) for report in await client.send(others)]
        assert told == [("b-1", ""), ("b-2", "ACCOUNT_NOT_GRANTED"), ("b-3", "ACCOUNT_NOT_GRANTED"), ("b-4", "")]
        assert [each.next_in for each in (await reader.gateway_sessions()).sessions] == [3]


async def test_many_clients_of_a_gateway_can_trade_at_the_same_time(trading):
    """Their orders go to the exchange together, as many as a log entry has room for."""
    async with trading() as (client, _):
        names = [f"{number:036}"[::-1] for number in range(1, 451)]
        sessions = [change(CLAIM, f"X/{name:Z<62}") for name in names[:400]]
        claimed = await client.change_gateway_sessions(sessions)
        alone = [client.send([order(name, session=each)]) for name, each in zip(names, claimed, strict=False)]
        answers = await asyncio.gather(*alone, client.send([order(f"x{name[1:]}") for name in names]))
        assert [len(reports) for reports in answers] == [*(400 * [1]), 450]


async def test_what_is_not_valid_is_refused(trading):
    async with trading() as (client, _):
        for changes, reason in (
            ([], "changes: empty"),
            ([change(CLAIM, "")], "name: '' is not 1 to 64 printable ASCII characters"),
            ([change(7)], "action: 7 is not one of 1, 2 and 3"),
        ):
            with pytest.raises(RefusedError, match=reason):
                await client.change_gateway_sessions(changes)
        session = pb.GatewaySession(name="X/ALICE", epoch=1)
        overlapping = [order(name, session=session, session_commands=2) for name in ("a", "b")]
        with pytest.raises(SessionRefusedError, match="session: command 1 belongs to that of an earlier command"):
            await client.send(overlapping)


def test_the_commands_of_a_session_are_counted_in_records():
    commands = [order("a"), order("b", session=pb.GatewaySession(name="X/ALICE"), session_commands=2), order("c")]
    ((first, count, _),) = _ordered_changes(commands, [bytes(COMMAND.size * records) for records in (2, 1, 2)])
    assert (first, count) == (2, 3)


async def test_a_session_has_no_commands_beyond_its_batch(trading):
    async with trading() as (client, _):
        commands = [order("a"), order("b", session=pb.GatewaySession(name="X/ALICE", epoch=1), session_commands=2)]
        with pytest.raises(SessionRefusedError, match="session_commands: 2 are more than the 1 left"):
            await client.send(commands)


async def test_traders_are_no_gateways():
    CALLER.set("trader tom")
    with pytest.raises(ForbiddenError, match="trader tom is a trader"):
        require_gateway()
