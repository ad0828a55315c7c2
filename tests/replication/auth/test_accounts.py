"""Traders act for the accounts that they are granted: on every node, after a restart, and in every method."""

import asyncio
import json
from contextlib import asynccontextmanager
from itertools import groupby, product

import grpc
import pytest
from backend_nodes import ALONE, TIMING, Nodes, of_exchange
from library_nodes import TIMEOUT_S

from command_line import run_here
from matchengine import ExchangeClient, ExchangeReader, RefusedError, SessionRefusedError
from matchengine.cluster.processes import free_addresses
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.identity import AccessRole
from matchengine.replication.auth.method_roles import least_role, roles_for
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub, OrderEntryStub
from matchengine.v1.machine_pb2 import OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.venue.client.exchange import BUY, GTC

IDS = ("a", "b", "c")
SERVICES = pb.DESCRIPTOR.services_by_name


class Exchange:
    """Nodes with certificates, and clients by name."""

    def __init__(self, certificates, directory, ids=IDS):
        self.certificates, self.directory = certificates / "ours", directory
        self.members = dict(zip(ids, free_addresses(len(ids)), strict=True))
        self.nodes = {}

    @asynccontextmanager
    async def running(self):
        async with Nodes(self.directory) as nodes:
            settings = {"members": self.members, "timing": TIMING if len(self.members) > 1 else ALONE}
            starts = (
                nodes.start(name, address=address, tls=self.certificates / name, **settings, **of_exchange())
                for name, address in self.members.items()
            )
            self.nodes = dict(zip(self.members, await asyncio.gather(*starts), strict=True))
            yield

    def client(self, name, **more):
        tls = self.certificates / name
        return ExchangeClient(list(self.members.values()), tls=tls, timeout_s=TIMEOUT_S, **more)

    def reader(self, name, node, **more):
        """Reads from one node only."""
        return ExchangeReader([self.members[node]], tls=self.certificates / name, timeout_s=TIMEOUT_S, **more)


async def ordered(client, cl_ord_id):
    (report,) = await client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=cl_ord_id)
    return report.reason or "accepted"


@pytest.mark.ci
async def test_a_revocation_holds_on_every_node_at_once_and_after_a_restart(certificates, tmp_path):
    exchange = Exchange(certificates, tmp_path)

    async def reads(account):
        """What tom learns about his account at each node."""
        found = []
        for node in IDS:
            async with exchange.reader("tom", node, account=account) as reader:
                try:
                    found.append(len(await reader.open_orders()))
                except RefusedError as error:
                    found.append(str(error))
        return found

    denied = 3 * ["account: 8 is not granted to trader tom (`matchengine access grant`)"]
    async with exchange.running(), exchange.client("ada") as ada:
        await ada.add_instrument("ACME", "0.01", "1")
        async with exchange.client("tom", account=7) as seven, exchange.client("tom", account=8) as eight:
            assert await ordered(seven, 1) == "ACCOUNT_NOT_GRANTED"
            await ada.grant("tom", [(7, 8)])
            assert (await ordered(seven, 1), await ordered(eight, 1)) == ("accepted", "accepted")
            assert await reads(8) == [1, 1, 1]
            await ada.revoke("tom", [(8, 8)])
            assert (await ordered(seven, 2), await ordered(eight, 2)) == ("accepted", "ACCOUNT_NOT_GRANTED")
            assert await reads(8) == denied
        for node in exchange.nodes.values():
            await node.snapshot()
    async with exchange.running(), exchange.client("tom", account=8) as eight:
        assert await ordered(eight, 3) == "ACCOUNT_NOT_GRANTED"
        assert (await reads(7), await reads(8)) == ([2, 2, 2], denied)
        async with exchange.reader("ada", "a") as reader:
            assert [each.trader for each in (await reader.grants()).traders] == ["tom"]


@pytest.mark.ci
async def test_a_revocation_cuts_the_log_in_two_while_orders_arrive_and_the_leader_stops(certificates, tmp_path):
    """No order of the trader is executed behind the revocation, however long it was in flight."""
    exchange = Exchange(certificates, tmp_path)
    placed = []

    async def trade(number, busy, revoked):
        """One order after the other, until some were sent that the revocation must refuse."""
        async with exchange.client("tom", account=7) as client:
            after = 0
            while after < 5:
                after += revoked.is_set()
                order = pb.NewOrder(
                    cl_ord_id=1000 * number + len(placed) + 1, symbol="ACME", side=BUY, time_in_force=GTC
                )
                order.ord_type, order.price, order.quantity = pb.ORD_TYPE_LIMIT, "1", "1"
                answer = await client.apply([pb.Command(account=7, new_order=order)])
                placed.append(((answer.index, answer.place), answer.reports[0].reason))
                if len(placed) == 40:
                    busy.set()

    async with exchange.running(), exchange.client("ada") as ada:
        await ada.add_instrument("ACME", "0.01", "1")
        await ada.grant("tom", [(7, 7)])
        busy, revoked = asyncio.Event(), asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            for number in range(4):
                tasks.create_task(trade(number, busy, revoked))
            await busy.wait()
            leader = next(node for node in exchange.nodes.values() if node.is_leader)
            await asyncio.gather(ada.revoke("tom"), leader.stop())
            revoked.set()
    reasons = [reason for _, reason in sorted(placed)]
    assert reasons.count("ACCOUNT_NOT_GRANTED") >= 20
    assert [reason for reason, _ in groupby(reasons)] == ["", "ACCOUNT_NOT_GRANTED"]


@pytest.mark.ci
def test_the_command_grants_revokes_and_lists(certificates, tmp_path, portal):
    exchange = Exchange(certificates, tmp_path, ["a"])

    def access(name, line):
        options = ["--addresses", exchange.members["a"], "--tls", str(exchange.certificates / name)]
        done = run_here("access", *line.split(), *options)
        return done.code, done.out + done.err

    with portal.wrap_async_context_manager(exchange.running()):
        told = [
            access("ada", line) for line in ("grant eve all", "grant tom 7 100-199", "revoke tom 110-120 7", "list")
        ]
        refused = access("tom", "grant tom all")
    assert told[:3] == 3 * [(0, "")]
    rows = [line.replace("│", "").split() for line in told[3][1].splitlines()]
    assert [row for row in rows if row and row[0] in ("eve", "tom")] == [
        ["eve", "all"],
        ["tom", "100-109", "121-199"],
    ]
    assert refused[0] == 1 and "SetGrants needs the role admin; this is trader tom" in refused[1]


def test_the_command_reports_where_a_revocation_does_not_hold(portal, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def access(line, code=0):
        done = run_here("access", *line.split())
        assert done.code == code, done.err
        return done

    lines = ("key 7 --trader tom --json", "key 7 --json", "key 8 --json")
    toms, nobodys, other = [json.loads(access(line).out)["apiKey"] for line in lines]
    access("key 7 --trader no/name", 2)
    assert access("keys").out.splitlines() == [
        f"{toms}  account 7, trader tom",
        f"{nobodys}  account 7, no trader",
        f"{other}  account 8, no trader",
    ]
    with portal.wrap_async_context_manager(Nodes(tmp_path)) as nodes:
        address = portal.call(lambda: nodes.led(**of_exchange())).config.address
        access(f"grant tom 7 --addresses {address}")
        mistyped, after = [access(f"revoke {name} all --addresses {address}").err for name in ("TOM", "tom")]
    assert "trader TOM had none of these accounts" in mistyped
    assert "this cluster has no certificates" in after
    assert [key for key in (toms, nobodys, other) if f"revoke-key {key}" in after] == [nobodys]


async def test_a_funder_moves_money_and_a_trader_only_reads_its_own(certificates, tmp_path):
    exchange = Exchange(certificates, tmp_path, ["a"])
    async with exchange.running(), exchange.client("ada") as ada, exchange.client("fay") as fay:
        await ada.add_asset("USD", 2)
        await ada.grant("tom", [(7, 7)])
        await fay.deposit(7, "USD", "4")
        # Each identity has request ids of its own.
        for client in fay, fay, ada:
            await client.deposit(7, "USD", "1", request_id="a")
        with pytest.raises(RefusedError, match="AddAsset needs the role admin; this is funder fay"):
            await fay.add_asset("EUR", 2)
        with pytest.raises(SessionRefusedError, match="orders need the role trader; this is funder fay"):
            await ordered(fay, 1)
        async with exchange.client("tom", account=7) as tom:
            with pytest.raises(RefusedError, match="Fund needs the role funder; this is trader tom"):
                await tom.deposit(7, "USD", "100")
        for name in ("tom", "fay"):
            async with exchange.reader(name, "a", account=7) as reader:
                assert [each.free for each in (await reader.balances()).balances] == ["6.00"]


def has_account(message, seen=()):
    """Whether a message names an account, itself or in one of its parts."""
    return any(
        field.name == "account"
        or (field.message_type and field.name not in seen and has_account(field.message_type, (*seen, field.name)))
        for field in message.fields
    )


METHODS = {
    f"/{service.full_name}/{method.name}": method
    for service in SERVICES.values()
    for method in service.methods
    if has_account(method.input_type)
    and AccessRole.TRADER in roles_for(least_role(f"/{service.full_name}/{method.name}", ()), object())
}


@pytest.mark.ci
async def test_every_method_with_an_account_refuses_the_trader_of_another(certificates, tmp_path):
    """Orders are refused by the exchange, everything else before it is answered; also if a gateway asks."""
    assert len(METHODS) == 9
    exchange = Exchange(certificates, tmp_path, ["a"])

    async def followed(channel, trader):
        call = FeedsStub(channel).ManyReports()
        try:
            await call.write(pb.ManyReportsRequest(number=1, begin=pb.ReportsRequest(account=7, trader=trader)))
            (part,) = (await call.read()).parts
        except grpc.aio.AioRpcError as error:
            return error.code()
        finally:
            call.cancel()
        return grpc.StatusCode.PERMISSION_DENIED if part.refusal else grpc.StatusCode.OK

    async def asked(channel, path, method, trader):
        if path.endswith("/ManyReports"):
            return await followed(channel, trader)
        if "account" not in method.input_type.fields_by_name:
            return await submitted(channel, method, trader)
        request = getattr(pb, method.input_type.name)(account=7, trader=trader)
        if path.endswith("/Order"):
            request.cl_ord_id = 1
        kind = channel.unary_stream if method.server_streaming else channel.unary_unary
        response = getattr(pb, method.output_type.name)
        call = kind(path, type(request).SerializeToString, response.FromString)(request, timeout=TIMEOUT_S)
        try:
            await (call.read() if method.server_streaming else call)
        except grpc.aio.AioRpcError as error:
            return error.code()
        finally:
            call.cancel()
        return grpc.StatusCode.OK

    async def submitted(channel, method, trader):
        session_id = (await SessionsStub(channel).Open(OpenSessionRequest())).session_id
        order = pb.NewOrder(cl_ord_id=1, symbol="ACME", side=BUY, ord_type=pb.ORD_TYPE_LIMIT, price="1", quantity="1")
        commands = [pb.Command(account=7, trader=trader, new_order=order)]
        request = pb.SubmitRequest(session_id=session_id, sequence=1, commands=commands)
        stub = getattr(OrderEntryStub(channel), method.name)
        response = await (stub(iter([request])).read() if method.client_streaming else stub(request))
        refused = [report.reason for report in response.reports] == ["ACCOUNT_NOT_GRANTED"]
        return grpc.StatusCode.PERMISSION_DENIED if refused else grpc.StatusCode.OK

    async with exchange.running(), exchange.client("ada") as ada:
        await ada.add_instrument("ACME", "0.01", "1")
        await ada.grant("tom", [(7, 7)])
        await ada.grant("eve", [(0, 6), (8, 9)])
        codes = {}
        for name, trader in product(("tom", "eve", "ada"), ("", "tom", "eve")):
            channel = service_channel(exchange.members["a"], TlsDirectory(exchange.certificates / name))
            async with channel:
                codes[name, trader] = {await asked(channel, *each, trader) for each in METHODS.items()}
    assert codes == {
        names: {grpc.StatusCode.PERMISSION_DENIED if "eve" in names else grpc.StatusCode.OK} for names in codes
    }


async def test_the_reports_of_an_account_end_with_the_grant(certificates, tmp_path):
    exchange = Exchange(certificates, tmp_path, ["a"])
    async with exchange.running(), exchange.client("ada", account=7) as ada:
        await ada.add_instrument("ACME", "0.01", "1")
        await ada.grant("tom", [(7, 7)])
        async with exchange.reader("tom", "a", account=7) as reader:
            reports = reader.reports(after=0)
            await ordered(ada, 1)
            assert (await anext(reports)).cl_ord_id == 1
            await ada.revoke("tom")
            await ordered(ada, 2)
            with pytest.raises(RefusedError, match="account: 7 is not granted to trader tom"):
                await anext(reports)
