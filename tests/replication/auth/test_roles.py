"""Every method of every service of a node, called with every kind of certificate.

``test_roles_in_answers.py`` has what the answers contain, and ``test_roles_in_gateways.py`` the routes of the gateways.
"""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import grpc
import pytest
from backend_nodes import of_exchange
from tests.replication.conftest import on_each_backend

from matchengine.replication.auth.identity import ANY_NODE, AccessRole
from matchengine.replication.auth.method_roles import _METHODS, least_role
from matchengine.replication.host import host
from matchengine.service import exchange_services, machine_services
from matchengine.v1.exchange_pb2 import SetFrozenRequest
from matchengine.v1.machine_pb2 import CloseSessionRequest
from matchengine.wire import raft_transport_pb2

DENIED, UNAVAILABLE = grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAVAILABLE

#: What a viewer may call, and what traders and funders may call beyond that, on a node of an exchange.
VIEWER = {
    "matchengine.v1.MarketData": {"Depth", "Quote", "Instruments", "InstrumentStatus", "Totals", "Assets"},
    "matchengine.v1.Feeds": {"Book", "BookByOrder", "Trades", "InstrumentStatus"},
    "matchengine.v1.Journal": {"Trades", "Candles", "Status"},
    "matchengine.v1.TradingTime": {"Calendars", "ExchangeTime"},
    "matchengine.v1.Futures": {"Contracts"},
    "matchengine.v1.Machine": {"Query", "Watch"},
    "matchengine.v1.Reads": {"Stream"},
    "matchengine.v1.Cluster": {"Status"},
    "RaftAdmin": {"AppliedIndex", "GetConfiguration", "LastContact", "LastIndex", "Leader", "State", "Stats"},
    "grpc.health.v1.Health": {"Check", "List", "Watch"},
    "grpc.reflection.v1.ServerReflection": {"ServerReflectionInfo"},
    "grpc.reflection.v1alpha.ServerReflection": {"ServerReflectionInfo"},
}
TRADER = {
    "matchengine.v1.MarketData": {"Order", "OpenOrders", "Account", "Balances"},
    "matchengine.v1.Futures": {"Wallet", "ShareLease"},
    "matchengine.v1.Feeds": {"Reports", "ManyReports", "Executions"},
    "matchengine.v1.Journal": {"Reports", "Orders", "Movements"},
    "matchengine.v1.OrderEntry": {"Submit", "Stream"},
    "matchengine.v1.Sessions": {"Open", "KeepAlive"},
}
FUNDER = {
    "matchengine.v1.MarketData": {"Balances", "AllBalances", "FundingStatus", "Redemption"},
    "matchengine.v1.Futures": {"Wallet"},
    "matchengine.v1.Journal": {"Movements"},
    "matchengine.v1.OrderEntry": {"Fund", "FundWithOptions", "FundConsumingInvalid", "Bust", "Stream"},
    "matchengine.v1.Sessions": {"Open", "KeepAlive"},
}
NODE_ONLY = (
    "/RaftTransport/",
    "/matchengine.v1.Peer/",
    "/matchengine.v1.Machine/Forward",
)
#: HashiCorp's process serves these itself, so there they are not hollow.
TRANSPORT = {
    f"/RaftTransport/{method.name}": SimpleNamespace(
        request_streaming=method.client_streaming, response_streaming=method.server_streaming
    )
    for method in raft_transport_pb2.DESCRIPTOR.services_by_name["RaftTransport"].methods
}


class Hollow:
    """Adds services that do nothing but answer, so that a test may call Shutdown."""

    def __init__(self, services):
        self.services = services
        self.methods = {}

    def add_generic_rpc_handlers(self, handlers):
        for service in handlers:
            hollow = {path: hollowed(handler) for path, handler in service._method_handlers.items()}
            self.methods |= hollow
            named = {path.rpartition("/")[2]: handler for path, handler in hollow.items()}
            handler = grpc.method_handlers_generic_handler(service.service_name(), named)
            self.services.add_generic_rpc_handlers((handler,))

    def __getattr__(self, name):
        return getattr(self.services, name)


def hollowed(handler):
    async def answer(_request, _context):
        return b""

    async def generate(_request, _context):
        yield b""

    kinds = {
        (False, False): (grpc.unary_unary_rpc_method_handler, answer),
        (False, True): (grpc.unary_stream_rpc_method_handler, generate),
        (True, False): (grpc.stream_unary_rpc_method_handler, answer),
        (True, True): (grpc.stream_stream_rpc_method_handler, generate),
    }
    make, behaviour = kinds[handler.request_streaming, handler.response_streaming]
    return make(behaviour)


async def silence(answered):
    """Requests of a stream: none, until the call has been answered.

    grpc.aio reports an internal error if it sends a request while the refusal is on its way.
    """
    await answered.wait()
    return
    yield


async def code_of(channel, path, handler, *, is_silent=True):
    """The status of a call.  A stream of requests has none, and stays open if it ``is_silent``."""
    # "stream_unary" and so on, as gRPC names the kinds of methods.
    kind = "_".join(
        "stream" if streams else "unary" for streams in (handler.request_streaming, handler.response_streaming)
    )
    answered = asyncio.Event()
    if not is_silent:
        answered.set()
    call = getattr(channel, kind)(path)(silence(answered) if handler.request_streaming else b"", timeout=20)
    try:
        if handler.response_streaming:
            async for _ in call:
                pass
        else:
            await call
    except grpc.aio.AioRpcError as error:
        return error.code()
    finally:
        answered.set()
    return grpc.StatusCode.OK


def connect(address, directory: Path, trusted: Path):
    """A channel with the certificate in ``directory``, which may be none that the library would use."""
    files = [(directory / name).read_bytes() if directory.name else None for name in ("tls.key", "tls.crt")]
    credentials = grpc.ssl_channel_credentials((trusted / "ca.crt").read_bytes(), *files)
    return grpc.aio.secure_channel(address, credentials, (("grpc.ssl_target_name_override", ANY_NODE),))


async def called(services, certificates, nodes, monkeypatch, callers):
    """The status of every method for every caller."""
    found = []

    def hollow_services(*arguments):
        found.append(Hollow(real(*arguments)))
        return found[-1]

    real = host.services_of
    monkeypatch.setattr(host, "services_of", hollow_services)
    address = (await nodes.led(tls=certificates / "ours" / "a", **of_exchange(services))).config.address
    codes, methods = {}, TRANSPORT | found[0].methods
    for caller in callers:
        async with connect(address, certificates / caller if caller else Path(), certificates / "ours") as channel:
            codes[caller] = {
                path: await code_of(channel, path, each, is_silent=caller != "ours/b") for path, each in methods.items()
            }
    async with grpc.aio.insecure_channel(address) as channel:
        codes["plain"] = {path: await code_of(channel, path, each) for path, each in methods.items()}
    return codes


@on_each_backend
@pytest.mark.ci
async def test_every_method_is_open_to_its_role_and_those_above_it_and_to_no_one_else(certificates, nodes, monkeypatch):
    roles = {
        "ours/gus": AccessRole.GUEST,
        "ours/vera": AccessRole.VIEWER,
        "ours/tom": AccessRole.TRADER,
        "ours/fay": AccessRole.FUNDER,
        "ours/ada": AccessRole.ADMIN,
        "ours/b": AccessRole.NODE,
    }
    strangers = ("", "theirs/ada", "theirs/b", "ours/ended")
    codes = await called(exchange_services, certificates, nodes, monkeypatch, (*roles, *strangers))
    assert len(codes["ours/b"]) > 55
    for stranger in (*strangers, "plain"):
        assert set(codes[stranger].values()) == {UNAVAILABLE}
    for caller, role in roles.items():
        assert {path for path, code in codes[caller].items() if code is not DENIED} == {
            path for path in codes[caller] if is_open_to(role, path)
        }
        assert {code for path, code in codes[caller].items() if path not in TRANSPORT} <= {grpc.StatusCode.OK, DENIED}
        assert UNAVAILABLE not in codes[caller].values()


def is_open_to(role, path):
    if role in (AccessRole.ADMIN, AccessRole.NODE):
        return role is AccessRole.NODE or not path.startswith(NODE_ONLY)
    _, service, method = path.split("/")
    if role is AccessRole.GUEST:
        return service == "grpc.health.v1.Health" and method in ("Check", "Watch")
    own = {AccessRole.TRADER: TRADER, AccessRole.FUNDER: FUNDER}.get(role, {})
    return method in VIEWER.get(service, ()) or method in own.get(service, ())


async def test_without_an_exchange_traders_send_commands_to_the_machine(certificates, nodes, monkeypatch):
    codes = await called(machine_services, certificates, nodes, monkeypatch, ("ours/vera", "ours/tom"))
    for path in (f"/matchengine.v1.Machine/{name}" for name in ("Apply", "ApplyStream", "Execute")):
        assert (codes["ours/vera"][path], codes["ours/tom"][path]) == (DENIED, grpc.StatusCode.OK)


async def test_every_served_method_has_an_entry(certificates, nodes, monkeypatch):
    """Others would be for administrators, which nobody may have meant."""
    codes = await called(exchange_services, certificates, nodes, monkeypatch, ("ours/b",))
    assert set(codes["ours/b"]) == set(_METHODS)
    assert least_role("/new.Service/Method", ()) is AccessRole.ADMIN


@pytest.mark.parametrize(
    ("request_", "role"),
    [
        (CloseSessionRequest(session_id=7), (AccessRole.TRADER, AccessRole.FUNDER)),
        (CloseSessionRequest(number=7), AccessRole.ADMIN),
        (CloseSessionRequest(client_name=""), AccessRole.ADMIN),
        (object(), AccessRole.ADMIN),
    ],
)
def test_only_an_operator_closes_the_sessions_of_others(request_, role):
    least = least_role("/matchengine.v1.Sessions/Close", ())
    assert least(request_) == role


def test_a_funder_may_freeze_an_account_but_not_unfreeze_it():
    least = least_role("/matchengine.v1.OrderEntry/SetFrozen", ())
    assert [least(SetFrozenRequest(frozen=each)) for each in (True, False)] == [AccessRole.FUNDER, AccessRole.ADMIN]
