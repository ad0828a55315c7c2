"""The fence sees each way to connect or send, and its rules decide them."""

import socket
import ssl
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from matchengine.bot_testing.bot_start.fence import fenced_thread
from matchengine.bot_testing.bot_start.fence_rules import FenceRules, parse_allowed
from matchengine.bot_testing.bot_start.preparation import prepare_bot
from matchengine.bot_testing.bot_start.refusals import blocked_text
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


def test_the_fence_knows_a_connect_that_sends_nothing(child, address):
    assert child.run(f"datagrams.connect({address})") == "EACCES"
    assert child.calls[-1] == SocketCall(address, b"", connects_datagrams=True)


def test_the_fence_sees_where_a_unix_socket_really_is(child, tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "database")
    child.run(f"__import__('os').chdir({str(tmp_path)!r})")
    for name in ("link", "\0abstract"):
        assert child.run(f"socket.socket(socket.AF_UNIX).connect({name!r})") == "EACCES"
    assert [call.address for call in child.calls[-2:]] == [str(tmp_path / "database"), "@abstract"]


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
    allowed = parse_allowed(["model.test", "localhost:6380", "192.0.2.9:5432", "@allowed"])
    return prepare_bot(tmp_path, url="http://127.0.0.1:8080", allowed=allowed)


def rules_of(bot):
    return FenceRules(bot, lambda: {4711, "@own"})


@pytest.mark.parametrize(
    ("destination", "passed", "blocked"),
    [
        (("127.0.0.1", 8080), [], []),
        (("127.0.0.1", 4711), [], []),
        ("@own", [], []),
        ("/no/such/service", [], []),
        (("::1", 6380), ["localhost:6380"], []),
        (("192.0.2.9", 5432), ["192.0.2.9:5432"], []),
        (("192.0.2.2", 443), ["model.test:443"], []),
        ("@allowed", ["@allowed"], []),
        (("::1", 54321), [], ["localhost:54321"]),
        (("127.0.0.1", 6379), [], ["localhost:6379"]),
        (("127.66.0.1", 443), [], ["binance.com:443"]),
        (("192.0.2.9", 4711), [], ["192.0.2.9:4711"]),
        (("192.0.2.1", 3306), [], ["192.0.2.1:3306"]),
        (("192.0.2.1", 8080), [], ["192.0.2.1:8080"]),
        (("2001:db8::1", 53), [], ["[2001:db8::1]:53"]),
        ("@other", [], ["@other"]),
        (__file__, [], [__file__]),
    ],
)
def test_a_connection_is_decided_and_named(bot, destination, passed, blocked):
    rules = rules_of(bot)
    assert rules.may_pass(SocketCall(destination, b"")) == (not blocked)
    assert ([*rules.passed], [*rules.blocked]) == (passed, blocked)


@pytest.mark.parametrize(
    "call", [SocketCall(("127.0.0.1", 6379), b"", connects_datagrams=True), SocketCall("/run/nscd/socket", b"")]
)
def test_what_the_c_library_only_tries_is_refused_without_a_word(bot, call):
    rules = rules_of(bot)
    assert not rules.may_pass(call)
    assert not rules.blocked


@pytest.mark.parametrize("target", ["localhost:6379", "[2001:db8::1]:53", "chat.test", "chat.test:80", "@a", "/run/db"])
def test_a_blocked_connection_names_the_option_that_opens_it(bot, target):
    assert f"--allow {target} would open it. If that is a database" in blocked_text(target).replace("'", "")
    assert parse_allowed([target]) == [target]


@pytest.mark.parametrize("target", ["13.32.1.1:443", "binance.com:443", "api.binance.com from compiled code"])
def test_no_option_is_offered_for_what_may_be_binance(target):
    assert f"--allow {target}" not in blocked_text(target)


def test_an_allowed_host_is_open_where_the_bot_has_found_it(bot):
    Path(bot.settings.addresses_file).write_text("192.0.2.3 model.test\n")
    assert rules_of(bot).may_pass(SocketCall(("192.0.2.3", 443), b""))


def test_a_call_that_cannot_be_read_is_blocked(bot):
    assert not rules_of(bot).may_pass(None)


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
    rules = rules_of(bot)
    assert rules.may_pass(SocketCall(None, message("model.test")))
    assert not rules.may_pass(SocketCall(None, message("ws-api.binance.com")))
    assert [*rules.blocked] == ["ws-api.binance.com from compiled code"]


@pytest.mark.parametrize("host", ["API.Binance.com.", "testnet.binance.vision", "alias.test:443", "192.0.2.1"])
def test_binance_cannot_be_allowed(bot, host):
    with pytest.raises(ValueError, match="which is never opened"):
        parse_allowed([host])


@pytest.mark.parametrize("text", ["https://model.test", "model.test:0", "model.test:65536", "*", "", "a b"])
def test_only_a_destination_can_be_allowed(bot, text):
    assert parse_allowed(["Model.test.", "model.test"]) == ["model.test"]
    with pytest.raises(ValueError, match="is not a host"):
        parse_allowed([text])
