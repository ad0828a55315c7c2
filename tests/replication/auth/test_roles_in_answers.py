"""What a trader reads in the answers of every method that it may call.  A new method needs a row here."""

import asyncio
from contextlib import aclosing

import grpc
import pytest
from google.protobuf.message_factory import GetMessageClass
from library_nodes import TIMEOUT_S
from secret_market import EVES, TOMS, secret_market, secrets_in

from matchengine import BUY, ForbiddenError
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, VERSION
from matchengine.exchange.types import CommandType, OrdType, TimeInForce
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.identity import AccessRole
from matchengine.replication.auth.method_roles import least_role, roles_for
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import exchange_pb2_grpc, futures_pb2, futures_pb2_grpc, journal_pb2, journal_pb2_grpc
from matchengine.v1.machine_pb2 import OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.venue.server import many_reports

OWN_REPORTS = [{"account": TOMS, "after": 0, "packed": form > 0, "full": form > 1} for form in range(3)]
#: The first order of the market is the maker's.
OWN_QUERIES = [{"account": TOMS}, {"account": TOMS, "order_id": 1}, {"account": TOMS, "client_id": "secret-1ACME"}]
#: The requests with which each method is tried.
READS = {
    "MarketData.Depth": [{"symbol": "ACME"}],
    "MarketData.Quote": [{"symbol": "ACME", "side": BUY, "quantity": "900000"}],
    "MarketData.Instruments": [{}],
    "MarketData.InstrumentStatus": [{"symbol": "ACME"}],
    "MarketData.Totals": [{}],
    "MarketData.Order": [{"account": TOMS, "cl_ord_id": 1}, {"account": TOMS, "text_id": "secret-1ACME"}],
    "MarketData.OpenOrders": [{"account": TOMS}],
    "MarketData.Account": [{"account": TOMS}],
    "MarketData.Assets": [{}],
    "MarketData.Balances": [{"account": TOMS}],
    "Feeds.Book": [{"symbol": "ACME"}],
    "Feeds.BookByOrder": [{"symbol": "ACME"}, {"symbol": "ACME", "after": 0}],
    "Feeds.Trades": [{"symbol": "ACME", "after": 0}],
    "Feeds.InstrumentStatus": [{"symbol": "ACME"}],
    "Feeds.Reports": OWN_REPORTS,
    "Feeds.ManyReports": [{"begin": each} for each in OWN_REPORTS],
    "Feeds.Executions": [{"account": TOMS, "all": True}],
    "Journal.Reports": [*OWN_QUERIES, {"account": TOMS, "first_trade_id": 1}],
    "Journal.Orders": OWN_QUERIES,
    "Journal.Movements": [{"account": TOMS}],
    "Journal.Trades": [{"symbol": "ACME"}],
    "Journal.Candles": [{"symbol": "ACME", "interval": 10**9}],
    "Journal.Status": [{}],
    "Futures.Contracts": [{}],
    "Futures.Wallet": [{"account": TOMS}],
    "Futures.ShareLease": [{"name": b"name", "value": b"value"}],
}
ORDERS = ("OrderEntry.Submit", "OrderEntry.Stream")
#: The first response of these only tells where the stream begins.
BEGIN_EMPTY = ("Feeds.Trades", "Feeds.Reports")


def is_for_traders(path):
    return any(map(AccessRole.TRADER.includes, roles_for(least_role(path, ()), object())))


METHODS = {
    f"{service.name}.{method.name}": method
    for module in (pb, journal_pb2, futures_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
    if is_for_traders(f"/{service.full_name}/{method.name}")
}


def test_every_method_that_a_trader_may_call_has_a_row():
    assert {*READS, *ORDERS} == set(METHODS)


async def answers(channel, name, fields):
    """The first responses to a request."""
    method = METHODS[name]
    stubs = {"Journal": journal_pb2_grpc, "Futures": futures_pb2_grpc}.get(name.split(".")[0], exchange_pb2_grpc)
    request = GetMessageClass(method.input_type)(**fields)
    stub = getattr(getattr(stubs, f"{method.containing_service.name}Stub")(channel), method.name)
    call = stub(timeout=TIMEOUT_S) if method.client_streaming else stub(request, timeout=TIMEOUT_S)
    try:
        if method.client_streaming:
            await call.write(request)
        if not method.server_streaming:
            return [await call]
        return [await call.read() for _ in range(2 if name in BEGIN_EMPTY else 1)]
    finally:
        call.cancel()


async def test_no_read_tells_a_taker_of_the_maker(certificates, tmp_path):
    async with secret_market(certificates, tmp_path) as market, market.client("tom") as tom:
        await tom.new_order("ACME", BUY, "1", "100", cl_ord_id=1)
        async with service_channel(market.address, TlsDirectory(market.certificates / "tom")) as channel:
            found = {name: [await answers(channel, name, each) for each in rows] for name, rows in READS.items()}
        async with market.reader("ada") as ada:
            parties = await ada.parties(1)
    assert {name: secrets_in(each) for name, each in found.items()} == {name: set() for name in READS}
    assert secrets_in(parties) == {str(EVES), "secret-1ACME", "798999", "799000"}


async def test_the_journal_of_other_accounts_is_closed_to_a_trader(certificates, tmp_path):
    refused = [
        ("tom", {"account": EVES}),
        ("tom", {"all_accounts": True}),
        ("tom", {"account": EVES, "trader": "eve"}),
        ("ada", {"account": EVES, "trader": "tom"}),
        ("ada", {"all_accounts": True, "trader": "tom"}),
    ]

    async def ask(market, name, method, fields):
        async with service_channel(market.address, TlsDirectory(market.certificates / name)) as channel:
            return await answers(channel, method, fields)

    async with secret_market(certificates, tmp_path) as market:
        for method in ("Journal.Reports", "Journal.Orders"):
            for name, fields in refused:
                with pytest.raises(grpc.aio.AioRpcError, match="PERMISSION_DENIED"):
                    await ask(market, name, method, fields)
            assert str(EVES) in secrets_in(await ask(market, "ada", method, {"all_accounts": True}))
        for name, fields in refused:
            with pytest.raises(grpc.aio.AioRpcError, match="PERMISSION_DENIED"):
                await ask(market, name, "Journal.Movements", fields)
        with pytest.raises(grpc.aio.AioRpcError, match="PERMISSION_DENIED"):
            await ask(market, "tom", "Futures.Wallet", {"account": EVES})
        for fields in ({"account": EVES}, {"all_accounts": True}):
            assert (await ask(market, "fay", "Journal.Movements", fields))[0].index


async def test_the_drop_copy_is_for_administrators(certificates, tmp_path):
    async def first_response(market, name):
        async with service_channel(market.address, TlsDirectory(market.certificates / name)) as channel:
            return await journal_pb2_grpc.JournalStub(channel).DropCopy(journal_pb2.DropCopyRequest()).read()

    async with secret_market(certificates, tmp_path) as market:
        assert str(EVES) in secrets_in(await first_response(market, "ada"))
        for name in ("tom", "fay"):
            with pytest.raises(grpc.aio.AioRpcError, match="PERMISSION_DENIED"):
                await first_response(market, name)


def typed(symbol, _instrument, count):
    order = {"symbol": symbol, "side": BUY, "ord_type": pb.ORD_TYPE_LIMIT, "price": "100", "quantity": "1"}
    order["time_in_force"] = pb.TIME_IN_FORCE_IOC
    return {"commands": [pb.Command(account=TOMS, new_order=order | {"cl_ord_id": 1 + n}) for n in range(count)]}


def packed(_symbol, instrument, count):
    how = OrdType.LIMIT | TimeInForce.IOC << 4
    orders = [COMMAND.pack(CommandType.NEW, BUY, how, 0, instrument, TOMS, 0, 1 + n, 0, 100, 1) for n in range(count)]
    return {"packed": BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, count) + b"".join(orders)}


# Few orders and many take different ways through the exchange.
@pytest.mark.parametrize("count", [1, 20])
@pytest.mark.parametrize(("name", "is_told"), [("tom", False), ("ada", True)])
@pytest.mark.ci
async def test_no_answer_to_an_order_tells_a_trader_of_the_maker(certificates, tmp_path, name, is_told, count):
    async def main():
        found = {}
        async with secret_market(certificates, tmp_path) as market:
            async with service_channel(market.address, TlsDirectory(market.certificates / name)) as channel:
                for method, form in ((method, form) for method in ORDERS for form in (typed, packed)):
                    symbol = f"S{len(found)}"
                    session = await SessionsStub(channel).Open(OpenSessionRequest())
                    fields = {"session_id": session.session_id, "sequence": 1, "slices": method.endswith("Stream")}
                    fields |= form(symbol, await market.add(symbol), count)
                    found[method, form] = await answers(channel, method, fields)
                    assert await answers(channel, method, fields) == found[method, form], "a retry gets other bytes"
            async with market.client(name, order_entry=True) as client:
                found["binary"] = [await client.apply(packed("", await market.add("BINARY"), count)["packed"])]
        return found

    for route, (answer,) in (await main()).items():
        assert secrets_in(answer) >= {str(EVES), "798999", "750000"} if is_told else not secrets_in(answer), route
        if not is_told:
            assert (len(answer.reports) or BATCH_HEADER.unpack_from(answer.packed)[3]) == 2 * count


async def test_the_answer_that_a_gateway_has_got_for_a_key_tells_its_client_of_no_maker(certificates, tmp_path):
    """A web client can work out the key of its own request."""
    key = {"name": bytes(16), "made_time": 2**62}

    async def sent(market, name, fields):
        async with service_channel(market.address, TlsDirectory(market.certificates / name)) as channel:
            session = await SessionsStub(channel).Open(OpenSessionRequest())
            fields |= {"session_id": session.session_id, "sequence": 1, "key": key}
            return await answers(channel, "OrderEntry.Submit", fields)

    async with secret_market(certificates, tmp_path) as market:
        await sent(market, "ada", typed("ACME", 1, 1))
        (answer,) = await sent(market, "tom", {})
    assert ([report.exec_type for report in answer.reports], secrets_in(answer)) == (["0", "F"], set())


async def test_another_identity_can_neither_use_up_a_request_id_nor_read_its_reports(certificates, tmp_path):
    def buy(client):
        return client.new_order("ACME", BUY, "1", "1", cl_ord_id=1, request_id="easy to guess")

    async with (
        secret_market(certificates, tmp_path) as market,
        market.client("tom") as tom,
        market.client("eve") as eve,
    ):
        eve.channels.identity = tom.channels.identity
        refused = await buy(eve)
        accepted = await buy(tom)
        assert [report.reason for report in refused + accepted] == ["ACCOUNT_NOT_GRANTED", ""]
        assert (await buy(eve), await buy(tom)) == (refused, accepted)


async def test_a_resumed_answer_goes_on_where_it_was_although_the_grants_have_changed(certificates, tmp_path):
    async with (
        secret_market(certificates, tmp_path) as market,
        service_channel(market.address, TlsDirectory(market.certificates / "tom")) as channel,
    ):
        session = await SessionsStub(channel).Open(OpenSessionRequest())
        fields = {"session_id": session.session_id, "sequence": 1, "slices": True} | typed("ACME", 1, 2)
        (whole,) = await answers(channel, "OrderEntry.Stream", fields)
        await market.ada.grant("tom", [(EVES, EVES)])
        (rest,) = await answers(channel, "OrderEntry.Stream", fields | {"position": 2})
    assert [report.exec_type for report in whole.reports] == ["0", "F", "0", "F"]
    assert list(rest.reports) == whole.reports[2:]


async def test_a_revoked_trader_leaves_the_stream_of_a_gateway_with_a_message_and_others_stay(
    certificates, tmp_path, monkeypatch
):
    monkeypatch.setattr(many_reports, "QUIET_S", 0.01)
    async with secret_market(certificates, tmp_path) as market, market.reader("ada") as gateway:
        shared = gateway.shared_reports(lambda: "")
        running = asyncio.create_task(shared.run())
        async with (
            aclosing(shared.batches(TOMS, 0, "tom")) as toms,
            aclosing(shared.batches(EVES, 3, "eve")) as eves,
        ):
            await asyncio.gather(anext(toms), anext(eves))
            await market.ada.revoke("tom")
            for refused in (toms, shared.batches(TOMS, 0, "tom")):
                with pytest.raises(ForbiddenError, match="account: 8 is not granted to trader tom"):
                    await anext(refused)
            await market.ada.cancel("secret-3ACME")
            assert [report.exec_type for report in (await anext(eves)).reports] == ["4"]
        running.cancel()
