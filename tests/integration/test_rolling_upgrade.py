"""A cluster of a release is upgraded node by node under load, and then to the newest feature level.

What a later change puts behind a level gets an entry in FEATURES: it must be away before the level is raised, and there
afterwards.
"""

import asyncio
import contextlib
import re
import shutil
import time
from collections.abc import Awaitable, Callable
from itertools import cycle, product

import grpc
import msgspec
import pytest
from exchange_under_test import get
from running_nodes import (
    SOURCES,
    RunningNode,
    acme_client,
    certificates_for,
    client_for,
    cluster_of,
    started,
    tls_of,
    upgrade,
)
from tests.integration.conftest import run_process

from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.exchange.layout import ANSWER_HEADER, BATCH_HEADER, COMMAND, KIND_ORDERS, REPORT, VERSION
from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.client.nodes.version_window import OLDEST_LIBRARY_LEVEL, OLDEST_RELEASE
from matchengine.replication.contracts.levels import Levels, newest_levels
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import machine_pb2
from matchengine.v1.cluster_pb2 import ReadClockRequest, StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub, PeerStub
from matchengine.v1.exchange_pb2_grpc import FeedsStub, MarketDataStub, OrderEntryStub
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.venue.client import fundings
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import ExchangeStateMachine
from tiers import nightly

pytestmark = pytest.mark.ci

NEWEST = newest_levels(ExchangeStateMachine())
LEVELS = {
    "0.1.0": Levels(),
    "0.2.0": Levels(3, 6),
    "0.3.0": Levels(4, 7),
    "0.4.0": Levels(5, 8),
    "0.5.0": Levels(6, 9),
    "0.6.0": Levels(7, 10),
    "0.7.0": Levels(7, 11),
    "0.8.0": Levels(7, 11),
    "0.9.0": Levels(7, 12),
    "0.10.0": Levels(8, 13),
    "0.11.0": Levels(9, 14),
}
#: The last release from which an upgrade raises the level.
LAST_WITH_LOWER_LEVEL = [release for release, levels in LEVELS.items() if levels != NEWEST][-1]
BATCH = 5
#: Between two batches: orders come in all the while, and leave the machine to the nodes that start.
PAUSE_S = 0.02
#: Commands that are sent at once to see whether some of them share an entry.
PROBES = 200


class Feature(msgspec.Struct, frozen=True):
    """``is_there(cluster, channel)`` tells whether the cluster behaves so now; ``channel`` leads to the leader."""

    name: str
    level: Levels
    is_there: Callable[[LocalCluster, grpc.aio.Channel], Awaitable[bool]]


def channel_to(cluster, address, name):
    """A channel that shows the certificate with this name."""
    tls = tls_of(cluster, name)
    return service_channel(address, TlsDirectory(tls) if tls else None)


async def level_is_told(cluster, _channel):
    """Every node tells that a level is in force."""
    return all(Levels(s.active_levels.library, s.active_levels.machine) != Levels() for s in await cluster.statuses())


async def session_ids_are_random(cluster, channel):
    """Before, the id is the index of the entry that opened the session."""
    opened = await SessionsStub(channel).Open(machine_pb2.OpenSessionRequest(client_name="probe"))
    last = max(status.last_index for status in await cluster.statuses())
    await SessionsStub(channel).Close(machine_pb2.CloseSessionRequest(session_id=opened.session_id))
    return opened.session_id > last


async def sessions_are_closed_by_name(_cluster, channel):
    """Before, the request is refused with the level that it needs."""
    try:
        await SessionsStub(channel).Close(machine_pb2.CloseSessionRequest(client_name="nobody"))
    except grpc.aio.AioRpcError as error:
        return "this needs feature level 1.0, and the cluster is at 0.0" not in str(error.details())
    return True


@contextlib.asynccontextmanager
async def session(channel):
    """The fields of the first request of a new session."""
    opened = await SessionsStub(channel).Open(machine_pb2.OpenSessionRequest(client_name="probe"))
    yield {"session_id": opened.session_id, "sequence": 1}
    await SessionsStub(channel).Close(machine_pb2.CloseSessionRequest(session_id=opened.session_id))


async def report_of(channel, **command):
    async with session(channel) as first:
        request = pb.SubmitRequest(**first, commands=[pb.Command(account=8, **command)])
        (report,) = (await OrderEntryStub(channel).Submit(request)).reports
    return report


async def is_accepted(channel, method, refusal="", **fields):
    """Whether the cluster accepts the request; if it refuses it, then with the words ``refusal``."""
    async with session(channel) as first:
        try:
            answer = await getattr(OrderEntryStub(channel), method)(getattr(pb, f"{method}Request")(**first, **fields))
        except grpc.aio.AioRpcError as error:
            return refusal not in str(error.details())
    return answer.reason == ""


def rules_are_set(refusal="", **rules):
    return lambda _cluster, channel: is_accepted(channel, "SetRules", refusal, symbol="ACME", rules=rules)


async def commands_share_entries(_cluster, channel):
    """Before, every command has an index of its own, however many are in flight."""
    cancel = pb.Command(account=9, cancel=pb.CancelOrder(orig_cl_ord_id=1))
    async with session(channel) as first:
        requests = [pb.SubmitRequest(**first | {"sequence": n}, commands=[cancel]) for n in range(1, PROBES + 1)]
        return len({response.index async for response in OrderEntryStub(channel).Stream(iter(requests))}) < PROBES


async def large_commands_are_compressed(cluster, _channel):
    """Before, the leader's log has the bytes of the batch."""
    unknown = 2**62 + max(status.last_index for status in await cluster.statuses())
    cancels = COMMAND.pack(ord("F"), 0, 0, 0, 0, 9, 0, 0, unknown, 0, 0) * PROBES
    async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
        for _ in range(2):
            response = await client.apply(BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, PROBES) + cancels)
            assert len(response.packed) == ANSWER_HEADER.size + PROBES * REPORT.size
    segments = (await cluster.leader()).data_dir.rglob("*.log")
    return not any(cancels in path.read_bytes() for path in segments)


async def accounts_are_followed(_cluster, channel):
    """Before, reports have no sequence, and the request is refused."""
    try:
        return await FeedsStub(channel).Reports(pb.ReportsRequest(account=1)).read() is not grpc.aio.EOF
    except grpc.aio.AioRpcError as error:
        return "feeds: this needs feature level 0.1" not in str(error.details())


async def all_orders_are_cancelled(_cluster, channel):
    """Before, the command is an unknown one."""
    report = await report_of(channel, cancel_all=pb.CancelAll())
    return (report.exec_type, report.reason) == ("r", "")


async def accounts_are_granted(_cluster, channel):
    """Before, the request is refused with the level that it needs."""
    refusal = "grants of accounts: this needs feature level 0.2"
    return await is_accepted(channel, "SetGrants", refusal, trader="tom", accounts=[pb.AccountRange(first=1, last=9)])


async def traders_of_gateways_need_grants(_cluster, channel):
    """Before, the trader of a command is ignored."""
    report = await report_of(channel, trader="nobody", cancel=pb.CancelOrder(orig_cl_ord_id=1))
    return report.reason == "ACCOUNT_NOT_GRANTED"


async def orders_float(_cluster, channel):
    """Before, the command is an unknown one; afterwards, an order that is immediate cannot float."""
    order = pb.NewOrder(cl_ord_id=1, symbol="ACME", side=BUY, ord_type=pb.ORD_TYPE_LIMIT, quantity="1")
    order.time_in_force, order.peg, order.floating = pb.TIME_IN_FORCE_IOC, pb.PEG_PRIMARY, True
    return (await report_of(channel, new_order=order)).reason == "INVALID_PEG"


async def market_orders_have_amounts(cluster, channel):
    """Before, the order is only rejected for its partner.  An accepted one would shift the numbers of the trader's."""
    if not await rules_are_set(max_amount="5.00")(cluster, channel):
        return False
    order = pb.NewOrder(cl_ord_id=1, symbol="ACME", side=SELL, ord_type=pb.ORD_TYPE_MARKET, quantity="6", partner=9)
    order.time_in_force = pb.TIME_IN_FORCE_IOC
    return (await report_of(channel, new_order=order)).reason == "AMOUNT_OUT_OF_LIMITS"


async def amounts_have_limits(_cluster, channel):
    """The amount buys no lot, because an accepted order would shift the numbers of the trader's orders."""
    order = pb.NewOrder(cl_ord_id=1, symbol="ACME", side=BUY, ord_type=pb.ORD_TYPE_LIMIT, price="0.01", amount="0.01")
    order.time_in_force = pb.TIME_IN_FORCE_IOC
    return (await report_of(channel, new_order=order)).reason in ("QUANTITY_ZERO", "NO_LIQUIDITY")


async def identity_is_told(_cluster, channel):
    """Before, the status has none."""
    return bool((await ClusterStub(channel).Status(StatusRequest())).cluster_id)


async def keys_are_remembered(_cluster, channel):
    """Before, each of the two batches is executed."""
    commands = [pb.Command(account=8, cancel=pb.CancelOrder(orig_cl_ord_id=1))]
    async with session(channel) as first:
        key = pb.IdempotencyKey(name=first["session_id"].to_bytes(16), made_time=2**62)
        requests = [pb.SubmitRequest(**first | {"sequence": n}, commands=commands, key=key) for n in (1, 2)]
        return len({(await OrderEntryStub(channel).Submit(request)).index for request in requests}) == 1


async def deadlines_are_enforced(_cluster, channel):
    """Before, the batch is executed, however late it is."""
    commands = [pb.Command(account=8, cancel=pb.CancelOrder(orig_cl_ord_id=1))]
    async with session(channel) as first:
        response = await OrderEntryStub(channel).Submit(pb.SubmitRequest(**first, commands=commands, deadline=1))
    return not response.reports


async def replicas_are_judged(cluster, _channel):
    """Before, a node tells no checksums by which a majority could outvote its responses."""
    leader = await cluster.leader()
    follower = next(node for node in cluster.nodes if node is not leader)
    async with channel_to(cluster, leader.address, follower.id) as channel:
        return "results" in (await PeerStub(channel).ReadClock(ReadClockRequest())).checksums


async def request_ids_have_more_memory(cluster, _channel):
    """Before, they have 32 MiB."""
    _, metrics = await asyncio.to_thread(get, (await cluster.leader()).option("--metrics"), "/metrics")
    (limit_bytes,) = re.findall(r"(?m)^matchengine_request_id_limit_bytes\S* (\S+)", metrics)
    return float(limit_bytes) == 256 * 2**20


async def keys_belong_to_accounts(_cluster, channel):
    """Before, only the first of the three batches is executed, or each of them."""
    async with session(channel) as first:
        key, indexes = pb.IdempotencyKey(name=first["session_id"].to_bytes(16), made_time=2**62), set()
        for sequence, account in enumerate((8, 9, 9), 1):
            commands = [pb.Command(account=account, cancel=pb.CancelOrder(orig_cl_ord_id=1))]
            request = pb.SubmitRequest(**first | {"sequence": sequence}, commands=commands, key=key)
            indexes.add((await OrderEntryStub(channel).Submit(request)).index)
        return len(indexes) == 2


async def gateways_have_sessions(_cluster, channel):
    """Before, the request is refused with the level that it needs."""
    claim = pb.GatewaySessionChange(action=pb.SESSION_ACTION_CLAIM, session=pb.GatewaySession(name="probe"))
    async with session(channel) as first:
        request = pb.ChangeGatewaySessionsRequest(**first, changes=[claim])
        try:
            return (await OrderEntryStub(channel).ChangeGatewaySessions(request)).sessions[0].epoch > 0
        except grpc.aio.AioRpcError:
            return False


async def assets_are_added(cluster, _channel):
    """Before, the request is refused with the level that it needs."""
    async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
        try:
            await client.add_asset("USD", 2)
        except RefusedError as error:
            return "needs feature level 0.7" not in str(error)
    return True


async def calendars_have_special_days(cluster, _channel):
    """Before, the request is refused with the level that it needs."""
    async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
        try:
            await client.set_calendar("FX", phases=["17:00 day-end", "fri: 16:00 day-end"])
        except RefusedError as error:
            return "needs feature level" not in str(error)
    return True


async def accounts_are_frozen(cluster, _channel):
    """Before, the request is refused with the level that it needs."""
    async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
        try:
            await client.freeze(77)
        except RefusedError as error:
            return "needs feature level" not in str(error)
    return True


async def commands_have_conditions(cluster, _channel):
    """Before, old and new nodes reject the command; none ignores its conditions."""
    async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
        (report,) = await client.cancel(conditions=pb.Conditions(order_id=2**62))
    return report.reason != "UNKNOWN_COMMAND"


async def conditions_limit_open_orders(cluster, _channel):
    async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
        (report,) = await client.cancel(conditions=pb.Conditions(order_id=2**62, max_orders=1))
    # Only a new order may have this condition.
    return report.reason == "TERMS_NOT_ALLOWED"


async def contracts_are_listed(cluster, _channel):
    """Before, the request is refused with the level that it needs."""
    async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
        try:
            await client.add_asset("USD", 2)
            await client.list_contract("ACME-PERP", "0.01", "1", asset="USD", fund_account=78)
        except RefusedError as error:
            if "needs feature level" not in str(error):
                raise
            return False
    return True


async def the_house_limits_positions(cluster, channel):
    """The house checks before the books do.  The order is rejected at each level, so it takes no order id."""
    if not await contracts_are_listed(cluster, channel):
        return False
    async with ExchangeClient(cluster.addresses, tls=cluster.tls, account=78) as fund:
        await fund.set_limits(78, "ACME-PERP", max_position="1", max_order_quantity="1")
        (report,) = await fund.new_order("ACME-PERP", pb.SIDE_BUY, "2", "5", cl_ord_id=1)
    return report.reason == "POSITION_OUT_OF_LIMITS"


async def accounts_have_own_fees(cluster, _channel):
    """A taker gets no rebate, so the call is refused at each level, and changes nothing."""
    async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
        with pytest.raises(RefusedError, match=r"only a maker|needs feature level|too old") as refused:
            await client.set_fees(1, "ACME", taker_fee=-1)
    return "only a maker" in str(refused.value)


def knows_call_with_assets(call):
    """The call names an unknown asset, so it is refused at each level, and changes nothing."""

    async def is_there(cluster, _channel):
        async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
            with pytest.raises(RefusedError, match=r"is not an asset|needs feature level|too old") as refused:
                await call(client)
        return "is not an asset" in str(refused.value)

    return is_there


FEATURES = [
    Feature("the level in force is told", Levels(1, 0), level_is_told),
    Feature("session ids are random", Levels(1, 0), session_ids_are_random),
    Feature("sessions are closed by name", Levels(1, 0), sessions_are_closed_by_name),
    Feature("commands share entries", Levels(2, 0), commands_share_entries),
    Feature("large commands are compressed", Levels(3, 0), large_commands_are_compressed),
    Feature("the cluster has an identity", Levels(4, 0), identity_is_told),
    Feature("keys are remembered", Levels(4, 0), keys_are_remembered),
    Feature("keys belong to accounts", Levels(5, 0), keys_belong_to_accounts),
    Feature("deadlines are enforced", Levels(6, 0), deadlines_are_enforced),
    Feature("replicas are judged by a majority", Levels(7, 0), replicas_are_judged),
    Feature("request ids have more memory", Levels(8, 0), request_ids_have_more_memory),
    Feature("accounts are followed", Levels(0, 1), accounts_are_followed),
    Feature("all orders of an account are cancelled", Levels(0, 1), all_orders_are_cancelled),
    Feature(
        "phases begin",
        Levels(0, 2),
        rules_are_set("rules of instruments: this needs feature level 0.2", phase=pb.PHASE_CONTINUOUS),
    ),
    Feature("accounts are granted", Levels(0, 2), accounts_are_granted),
    Feature("orders follow the book", Levels(0, 3), orders_float),
    Feature("instruments are anonymous", Levels(0, 3), rules_are_set(anonymous=False)),
    Feature("gateways have sessions", Levels(0, 4), gateways_have_sessions),
    Feature("bands cancel orders", Levels(0, 4), rules_are_set(cancel_beyond_band=False)),
    Feature("bands are static", Levels(0, 6), rules_are_set(static_band="")),
    Feature("market orders have amounts", Levels(0, 6), market_orders_have_amounts),
    Feature("traders of gateways need grants", Levels(0, 7), traders_of_gateways_need_grants),
    Feature("assets are added", Levels(0, 7), assets_are_added),
    Feature("calendars have special days", Levels(0, 8), calendars_have_special_days),
    Feature("accounts are frozen", Levels(0, 8), accounts_are_frozen),
    Feature("commands have conditions", Levels(0, 8), commands_have_conditions),
    Feature("conditions limit open orders", Levels(0, 9), conditions_limit_open_orders),
    Feature("contracts are listed", Levels(0, 10), contracts_are_listed),
    Feature("the clearing house limits positions", Levels(0, 11), the_house_limits_positions),
    Feature(
        "fundings are all or nothing",
        Levels(0, 12),
        knows_call_with_assets(lambda client: client.fund([fundings.deposit(1, "NONE", "1")], all_or_nothing=True)),
    ),
    Feature(
        "instruments are listed with assets",
        Levels(0, 12),
        knows_call_with_assets(lambda client: client.add_instrument("NONE", "1", "1", base="NONE", quote="USD")),
    ),
    Feature("accounts have their own fee rates", Levels(0, 13), accounts_have_own_fees),
    Feature("orders by amount have limits", Levels(0, 13), amounts_have_limits),
]


class Trader:
    """Sends a batch now and then until it is stopped; every third order takes from the book."""

    def __init__(self, client, batch_size=BATCH):
        self.client = client
        self.batch_size = batch_size
        self.orders = 0
        self.reports = []
        #: Between two responses, without the time for which the trader was told to pause.
        self.longest_pause_s = 0.0
        self._answered = asyncio.Condition()
        self._going = asyncio.Event()
        self._going.set()
        self._idle = False
        self._stopped = False

    async def run(self):
        since_s = time.monotonic()
        while not self._stopped:
            batch = [self._order(self.orders + n) for n in range(1, self.batch_size + 1)]
            self.reports += await self.client.send(batch)
            self.longest_pause_s = max(self.longest_pause_s, time.monotonic() - since_s)
            async with self._answered:
                self.orders += self.batch_size
                self._idle = not self._going.is_set()
                self._answered.notify_all()
            await self._going.wait()
            since_s = time.monotonic()
            await asyncio.sleep(PAUSE_S)

    def _order(self, number):
        order = pb.NewOrder(
            cl_ord_id=number,
            symbol="ACME",
            side=SELL if number % 3 == 0 else BUY,
            ord_type=pb.ORD_TYPE_LIMIT,
            time_in_force=pb.TIME_IN_FORCE_GTC,
            price="1.00",
            quantity="1",
        )
        return pb.Command(account=1, new_order=order)

    async def progress(self, batches=20):
        """Wait until so many more have been answered."""
        target = self.orders + batches * self.batch_size
        async with self._answered:
            await self._answered.wait_for(lambda: self.orders >= target)

    async def pause(self):
        """Send nothing more; returns when all has been answered."""
        self._going.clear()
        async with self._answered:
            await self._answered.wait_for(lambda: self._idle)

    def resume(self):
        self._idle = False
        self._going.set()

    def stop(self):
        self._stopped = True
        self._going.set()

    def assert_each_order_once(self, orders_before=0):
        """The exchange numbers orders without gaps, so a lost or doubled one would shift all that follow."""
        accepted = [report.order_id for report in self.reports if report.exec_type == "0"]
        assert accepted == list(range(orders_before + 1, orders_before + self.orders + 1))
        trades = sum(report.exec_type == "F" for report in self.reports)
        assert trades == 2 * (self.orders // 3)


async def run_as_operator(cluster, *words):
    options = ["--addresses", ",".join(cluster.addresses), "--tls", cluster.tls]
    return await asyncio.to_thread(run_process, *words, *options)


async def raise_level(cluster):
    """What today's command prints."""
    done = await run_as_operator(cluster, "cluster", "upgrade")
    assert done.code == 0, done.out + done.err
    return done.out


async def features_there(cluster):
    async with channel_to(cluster, (await cluster.leader()).address, "operator") as channel:
        return {feature.name for feature in FEATURES if await feature.is_there(cluster, channel)}


@contextlib.asynccontextmanager
async def trading(client, orders_before=0, batch_size=BATCH):
    """A trader sends orders during the block, each of which is executed once."""
    trader = Trader(client, batch_size)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(trader.run())
        yield trader
        trader.stop()
    trader.assert_each_order_once(orders_before)


async def agree(cluster, trader):
    """All nodes have the same state, and the book is the one that the answers tell of."""
    await trader.pause()
    hashes = await cluster.state_hashes()
    assert len({status.state_hash for status in hashes}) == 1
    async with ExchangeReader(cluster.addresses, tls=tls_of(cluster, "viewer")) as reader:
        (level,) = (await reader.depth("ACME")).bids
    assert int(level.quantity) == trader.orders - 2 * (trader.orders // 3)
    trader.resume()


async def old_nodes_are_passed_over(cluster, trader):
    """Today's reader uses the one upgraded node, and today's command shows the operator all nodes."""
    await agree(cluster, trader)
    done = await run_as_operator(cluster, "cluster", "status")
    assert "3 voters, quorum 2; 3 answer" in done.out, done.out + done.err


async def mixed(cluster, trader, new_node, before):
    """An upgraded node leads older ones, is killed under load, and comes back; the level cannot be raised."""
    await cluster.let_lead(new_node)
    await trader.progress()
    if before != NEWEST:
        with pytest.raises(RefusedError, match=f"level {NEWEST} cannot be put in force, {before} stays:") as refused:
            await cluster.admin.upgrade(new_node.address, NEWEST)
        older = [f"  {n.id} at {n.address} executes up to {before}" for n in cluster.nodes if n is not new_node]
        assert str(refused.value).splitlines()[1:] == older
    if before.library < OLDEST_LIBRARY_LEVEL:
        await old_nodes_are_passed_over(cluster, trader)
    new_node.kill()
    await trader.progress()
    new_node.start()
    await cluster.caught_up(new_node)


async def upgraded(cluster, trader, before, *, leader_first):
    """Move every node to the newer version."""
    for moved in range(len(cluster.nodes)):
        leader = await cluster.leader()
        waiting = [node for node in cluster.nodes if node.program != SOURCES]
        node = next((n for n in waiting if (n is leader) is leader_first), waiting[0])
        await upgrade(cluster, node)
        await trader.progress()
        if moved == 0:
            await mixed(cluster, trader, node, before)


async def raised(cluster, trader, before):
    """The operator raises the level, while orders come in."""
    assert await features_there(cluster) == {feature.name for feature in FEATURES if before.covers(feature.level)}
    await trader.progress()
    outcome = "is already in force" if before == NEWEST else "is in force since index"
    assert (await raise_level(cluster)).startswith(f"feature level {NEWEST} {outcome}")
    await trader.progress()
    await agree(cluster, trader)
    assert all(NEWEST.covers(feature.level) for feature in FEATURES)
    assert await features_there(cluster) == {feature.name for feature in FEATURES}


async def journey(cluster, trader, before, *, leader_first):
    """From the older version, with a snapshot and a log behind it, to the newest level of the newer one."""
    await trader.progress()
    for node in cluster.nodes:
        with contextlib.suppress(RefusedError):  # the older version, when its policy has just taken one
            await cluster.admin.snapshot(node.address)
    await trader.progress()
    await upgraded(cluster, trader, before, leader_first=leader_first)
    await agree(cluster, trader)
    await raised(cluster, trader, before)


# --- an instrument in which nothing happens during the upgrade -------------------------------

BUYER, SELLER, FEES = 2, 3, 4
#: Account, side, quantity, price and terms; the first two trade.
STANDING = [
    (SELLER, SELL, "10", "10.01", {"display_quantity": "3"}),
    (BUYER, BUY, "4", "10.01", {}),
    (SELLER, SELL, "5", "10.01", {}),
    (BUYER, BUY, "7", "9.90", {"time_in_force": pb.TIME_IN_FORCE_GTD, "expire_time": 2**62}),
    (BUYER, BUY, "7", "10.60", {"stop_price": "10.50", "partner": 4}),
    (BUYER, BUY, "2", "9.80", {"peg": pb.PEG_PRIMARY, "floating": True}),
    (SELLER, SELL, "6", "9.00", {"trail": "0.55%"}),
]


async def stand(client):
    """Leave positions with fees, and open orders of many kinds."""
    await client.add_instrument("WIDGET", "0.01", "1")
    await client.set_rules("WIDGET", positions=True, maker_fee=200, taker_fee=500)
    for number, (client.account, *order, terms) in enumerate(STANDING, 1):
        accepted, *_ = await client.new_order("WIDGET", *order, cl_ord_id=number, **terms)
        assert accepted.exec_type == "0", accepted


async def standing(cluster, address):
    """The book, the positions and the open orders at a node of any release, without what depends on the moment."""
    async with channel_to(cluster, address, "operator") as channel:
        stub = MarketDataStub(channel)
        depth = await stub.Depth(pb.DepthRequest(symbol="WIDGET"))
        found = [*depth.bids, *depth.asks, depth.sequence]
        for account in (BUYER, SELLER):
            for position in (await stub.Account(pb.AccountRequest(account=account))).positions:
                position.ClearField("instrument")  # releases up to 0.8.0 give only the symbol
                found.append(position)
            for order in (await stub.OpenOrders(pb.OpenOrdersRequest(account=account))).orders:
                for field in ("index", "known_since", "last_report"):
                    order.ClearField(field)
                found.append(order)
    return found


async def given_money(cluster):
    """The instrument gets assets once its orders are gone, and its positions go on."""
    async with (
        ExchangeClient(cluster.addresses, tls=cluster.tls) as client,
        ExchangeClient(cluster.addresses, tls=tls_of(cluster, "payments")) as funder,
        ExchangeReader(cluster.addresses, tls=cluster.tls, account=BUYER) as reader,
    ):
        await client.add_asset("WIDGET", 0)
        with pytest.raises(RefusedError, match="ORDERS_ARE_OPEN"):
            await client.set_assets("WIDGET", "WIDGET", "USD", fee_account=FEES, max_fee=500)
        await client.set_rules("WIDGET", cancel_orders=True)
        await client.set_assets("WIDGET", "WIDGET", "USD", fee_account=FEES, max_fee=500)
        await funder.fund([fundings.deposit(BUYER, "USD", "2000"), fundings.deposit(SELLER, "WIDGET", "40")])
        for client.account, *order in (SELLER, SELL, "40", "9.90"), (BUYER, BUY, "100", "10.00"):
            await client.new_order("WIDGET", *order, cl_ord_id=100)
        assert {(each.account, each.asset, each.free, each.locked) async for each in reader.all_balances()} == {
            (BUYER, "USD", "1003.50", "600.30"),
            (BUYER, "WIDGET", "40", "0"),
            (SELLER, "USD", "395.92", "0.00"),
            (FEES, "USD", "0.28", "0.00"),
        }
        assert [position.quantity for position in (await reader.account_status()).positions] == ["44"]
    assert len({status.state_hash for status in await cluster.state_hashes()}) == 1


async def shut_out(cluster, old_program, before):
    """The older version is not added, and stops where it could not be asked: as a new member, and on its directory."""
    # Programs from before feature levels know envelopes of version 1 only.
    last_words = f"executes up to {before}" if before != Levels() else "version 2"
    leader = await cluster.leader()
    asked, silent = (
        RunningNode(name, address, leader.data_dir.parent, program=old_program, tls=tls_of(cluster, name))
        for name, address in zip(("node4", "node5"), free_addresses(2), strict=True)
    )
    asked.start()
    try:
        await cluster.until("the older node answers", lambda: cluster._answers(asked))
        with pytest.raises(
            RefusedError, match=f"executes feature levels up to {before}, and the cluster's is {NEWEST}"
        ):
            await cluster.admin.add_nonvoter(leader.address, asked.id, asked.address)
        await cluster.admin.add_nonvoter(leader.address, silent.id, silent.address)
        silent.start()
        assert await asyncio.to_thread(silent.ended) == 1
        assert last_words in silent.last_words()
    finally:
        asked.kill()
        silent.kill()
    await cluster.admin.remove_server(leader.address, silent.id)
    former = next(node for node in cluster.nodes if node is not leader)
    await asyncio.to_thread(former.stop)
    former.program = old_program
    former.start()
    assert await asyncio.to_thread(former.ended) == 1
    assert last_words in former.last_words()


def test_the_window_of_versions_begins_at_a_level_that_no_earlier_release_has():
    supported = [release for release, levels in LEVELS.items() if levels.library >= OLDEST_LIBRARY_LEVEL]
    assert supported[0] == OLDEST_RELEASE


UPGRADES = [
    *product(["0.11.0", "0.10.0", "0.9.0"], ["leader first", "leader last"]),
    *zip(["0.8.0", "0.7.0", "0.6.0"], cycle(["leader first", "leader last"])),
    *zip(["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"], cycle(["leader last", "leader first"])),
]
UPGRADES_IN_CI = [("0.11.0", "leader first"), (LAST_WITH_LOWER_LEVEL, "leader last")]


@pytest.mark.parametrize(
    ("release", "order"), [*UPGRADES_IN_CI, *nightly(case for case in UPGRADES if case not in UPGRADES_IN_CI)]
)
async def test_nothing_is_lost_or_doubled_while_nodes_move_to_the_newer_version(tmp_path, sources_of, release, order):
    program, before = sources_of(release), LEVELS[release]
    has_positions = before != Levels()
    cluster = cluster_of(program, 3, tmp_path, certificates=certificates_for(release, tmp_path))
    if release == "0.1.0":  # it has no metrics
        for node in cluster.nodes:
            node.todays_words = ["--metrics", *free_addresses(1)]
    async with started(cluster), acme_client(cluster, release, program) as client:
        if has_positions:
            async with client_for(release, program, cluster.addresses, cluster.tls) as operator:
                await stand(operator)
            stood = await standing(cluster, (await cluster.leader()).address)
        async with trading(client, len(STANDING) * has_positions) as trader:
            await journey(cluster, trader, before, leader_first=order == "leader first")
        if has_positions:
            for address in cluster.addresses:
                assert await standing(cluster, address) == stood
            await given_money(cluster)
        if order == "leader last" and before != NEWEST:
            await shut_out(cluster, program, before)


@pytest.mark.nightly
@pytest.mark.skipif(not IS_COMPILED, reason="the kernel is not compiled; run `make kernel`")
async def test_kernel_reference_book_and_release_agree_while_the_level_rises(tmp_path, sources_of):
    cluster = cluster_of(SOURCES, 3, tmp_path, certificates=certificates_for("0.2.0", tmp_path))
    kernel, reference, released = cluster.nodes
    kernel.words += ["--feature-level", "3.5"]
    reference.program = shutil.copytree(SOURCES, tmp_path / "plain", ignore=shutil.ignore_patterns("*.so"))
    released.program = sources_of("0.2.0")

    async def is_warned():
        return 'run matchengine cluster upgrade","fields":{"needed":6,"level":5}' in kernel.log.read_text()

    async def rise(level):
        await trader.progress()
        await agree(cluster, trader)
        assert (await raise_level(cluster)).startswith(f"feature level {level} ")
        await trader.progress()
        await agree(cluster, trader)

    async with started(cluster), acme_client(cluster, "0.2.0", released.program) as client:
        await cluster.until("the node says why it is slow", is_warned)
        async with trading(client) as trader:
            await rise(Levels(3, 6))
            await upgrade(cluster, released)
            await rise(NEWEST)
    assert '"kernel":"plain Python' in reference.log.read_text()
    # A higher level is of no use to the one, and the other is at 6 once it has read its log again.
    assert "cluster upgrade" not in reference.log.read_text() + released.log.read_text()
