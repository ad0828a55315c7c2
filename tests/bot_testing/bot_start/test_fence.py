"""The fence sees each way to connect or send, and its rules decide them."""

import socket
import ssl
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from matchengine.bot_testing.bot_start.fence import fenced_thread
from matchengine.bot_testing.bot_start.fence_rules import FenceRules, parse_allowed_hosts
from matchengine.bot_testing.bot_start.preparation import prepare_bot
from matchengine.util.system.seccomp import SocketCall, SocketFilter

NAMES = {"api.binance.com": "192.0.2.1", "alias.test": "192.0.2.1", "model.test": "192.0.2.2", "192.0.2.1": "192.0.2.1"}
#: It runs each line of its input, and prints how that has ended.
CHILD = """
import errno, socket, sys
datagrams = socket.socket(type=socket.SOCK_DGRAM)
for line in sys.stdin:
    try:
        eval(line)
        print("passed", flush=True)
    except OSError as error:
        print(errno.errorcode[error.errno], flush=True)
"""


class FencedChild:
    """Its fence refuses all calls with an address."""

    def __init__(self):
        self.calls = []
        self.fence = ExitStack()
        try:
            fenced = self.fence.enter_context(fenced_thread(self._may_pass, sys.executable))
        except OSError as error:
            pytest.skip(f"there is no fence here: {error.strerror}")
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.process = fenced.submit(subprocess.Popen, [sys.executable, "-S", "-c", CHILD], **pipes).result()

    def _may_pass(self, call):
        self.calls.append(call)
        return call is not None and call.address is None

    def run(self, line):
        print(line, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().strip()


@pytest.fixture
def child():
    child = FencedChild()
    with child.process, child.fence:
        yield child


@pytest.fixture
def address():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()


@pytest.mark.parametrize(
    ("line", "data"),
    [
        ("socket.socket().connect({})", b""),
        ("datagrams.sendto(b'order', {})", b"order"),
        ("datagrams.sendmsg([b'or', b'', b'der'], [], 0, {})", b"order"),
        ("socket.socket().sendto(b'order', socket.MSG_FASTOPEN, {})", b"order"),
    ],
)
def test_the_fence_decides_a_call(child, address, line, data):
    assert child.run(line.format(address)) == "EACCES"
    assert child.calls[-1] == SocketCall(address, data)


def test_a_bot_that_outlives_the_fence_cannot_connect(child, address):
    child.fence.close()
    assert child.run(f"socket.socket().connect({address})") == "ENOSYS"


def test_the_process_that_has_a_fence_stays_free(child, address):
    with socket.create_connection(address) as connection:
        assert connection.getpeername() == address


def test_another_system_has_no_fence(monkeypatch):
    monkeypatch.setattr("platform.system", lambda: "Darwin")
    with pytest.raises(OSError, match="it needs Linux"):
        SocketFilter()


def test_a_fence_that_lets_nothing_pass_is_none():
    with pytest.raises(OSError, match=r"needs Linux|refuses"), fenced_thread(lambda _: False, sys.executable):
        pass


# --- the rules -----------------------------------------------------------------------------


@pytest.fixture
def bot(tmp_path, monkeypatch):
    def look_up(host, _port):
        if host not in NAMES:
            raise socket.gaierror
        return [(socket.AF_INET, 0, 0, "", (NAMES[host], 0))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    monkeypatch.setenv("ALL_PROXY", "socks5://localhost:4711")
    return prepare_bot(tmp_path, url="http://127.0.0.1:8080", allowed_hosts=["model.test"])


@pytest.mark.parametrize(
    ("destination", "passed", "blocked"),
    [
        (("127.0.0.1", 8080), [], []),
        (("::1", 54321), ["[::1]:54321"], []),
        (("192.0.2.1", 3306), ["192.0.2.1:3306 (MySQL)"], []),
        (("192.0.2.2", 443), ["model.test:443"], []),
        (("192.0.2.1", 443), [], ["192.0.2.1:443"]),
        (("192.0.2.1", 9000), [], ["192.0.2.1:9000"]),
        (("2001:db8::1", 53), [], ["[2001:db8::1]:53"]),
        (("127.0.0.1", 7890), [], ["the proxy at 127.0.0.1:7890"]),
        (("127.0.0.1", 4711), [], ["the proxy at 127.0.0.1:4711"]),
    ],
)
def test_a_connection_is_decided_and_named(bot, destination, passed, blocked):
    rules = FenceRules(bot, [8080])
    assert rules.may_pass(SocketCall(destination, b"")) == (not blocked)
    assert ([*rules.passed], [*rules.blocked]) == (passed, blocked)


def test_an_allowed_host_is_open_where_the_bot_has_found_it(bot):
    Path(bot.settings.addresses_file).write_text("192.0.2.3 model.test\n")
    assert FenceRules(bot, []).may_pass(SocketCall(("192.0.2.3", 443), b""))


def test_a_call_that_cannot_be_read_is_blocked(bot):
    assert not FenceRules(bot, []).may_pass(None)


def tls_hello(host):
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=host).do_handshake()
    return outgoing.read()


def dns_query(host):
    name = b"".join(bytes([len(label)]) + label for label in host.encode().split(b"."))
    return b"id\1\0\0\1\0\0\0\0\0\0" + name + b"\0\0\1\0\1"


@pytest.mark.parametrize("message", [tls_hello, dns_query])
def test_binances_name_passes_on_no_connection(bot, message):
    rules = FenceRules(bot, [])
    assert rules.may_pass(SocketCall(None, message("model.test")))
    assert not rules.may_pass(SocketCall(None, message("ws-api.binance.com")))
    assert [*rules.blocked] == ["ws-api.binance.com from compiled code"]


@pytest.mark.parametrize("host", ["API.Binance.com.", "testnet.binance.vision", "alias.test", "192.0.2.1"])
def test_binance_cannot_be_allowed(bot, host):
    with pytest.raises(ValueError, match="which a backtest never opens"):
        parse_allowed_hosts([host])


@pytest.mark.parametrize("text", ["https://model.test", "model.test:443", "*", "", "a b"])
def test_only_a_host_can_be_allowed(bot, text):
    assert parse_allowed_hosts(["Model.test.", "model.test"]) == ["model.test"]
    with pytest.raises(ValueError, match="is not a host"):
        parse_allowed_hosts([text])
