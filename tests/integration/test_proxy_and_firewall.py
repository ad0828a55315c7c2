"""``ops/nginx.conf`` before real gateways, and ``ops/nftables.conf``, each in a network namespace of its own."""

import ctypes
import http.client
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from fix_client import LOGON, encode
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]

ROOT = Path(__file__).parents[2]
CLONE_NEWNET = 0x40000000
HERE, MEMBER, CLIENT, PROMETHEUS = "10.0.0.1", "10.0.0.2", "10.0.1.7", "10.0.2.1"
STRANGERS = [f"192.0.2.{number}" for number in range(1, 5)]
UPGRADE = {
    "Upgrade": "websocket",
    "Connection": "Upgrade",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
}


def in_namespace(scenario):
    """Run ``scenario(stack)`` on a thread with a network of its own, which the processes that it starts share."""

    def run():
        assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0
        addresses = "".join(f"address add {host} dev lo\n" for host in (HERE, MEMBER, CLIENT, PROMETHEUS, *STRANGERS))
        subprocess.run(["ip", "-batch", "-"], input=f"link set lo up\n{addresses}", text=True, check=True)
        with ExitStack() as stack:
            scenario(stack)

    with ThreadPoolExecutor(1) as thread:
        thread.submit(run).result()


def program(name, path, remedy):
    found = shutil.which(name, path=path)
    if found is None:
        pytest.skip(f"{name} is missing: {remedy}")
    return found


def start(stack, ready, *command):
    """A process that has logged ``ready``."""
    process = stack.enter_context(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
    stack.callback(process.terminate)
    log = ""
    for line in process.stderr:
        log += line
        if ready in line:
            ThreadPoolExecutor(1).submit(process.stderr.read)  # a full pipe would stop it
            return
    pytest.fail(log)


def start_nginx(stack, nginx, directory, certificate):
    """With the file as it is, but for its paths, its user, and a rate that the slowest machine exceeds."""
    text = (ROOT / "ops/nginx.conf").read_text()
    temporary = "".join(
        f"{kind}_temp_path {directory};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    )
    for old, new in {
        "/usr/lib/nginx": str(Path(nginx).parents[1] / "lib/nginx"),
        "www-data": "root",
        "rate=200r/s": "rate=1r/s",
        "/run/": f"{directory}/",
        "/var/log/nginx/error.log": "stderr notice",
        "/etc/matchengine/https": str(certificate),
        "\nhttp {": f"\nhttp {{ {temporary}",
    }.items():
        assert old in text
        text = text.replace(old, new)
    (directory / "nginx.conf").write_text(text)
    start(stack, "start worker process", nginx, "-e", "stderr", "-c", directory / "nginx.conf", "-g", "daemon off;")


def test_nginx_passes_both_gateways_on_and_limits_each_address(tmp_path):
    nginx = program("nginx", ROOT / "build/nginx/usr/sbin", "`tests/install.sh nginx` unpacks it")
    authority = found_authority(tmp_path / "certs", 30)
    own = authority.issue(Identity(AccessRole.TRADER, "gateway"), (HERE,), 30)
    alice = authority.issue(Identity(AccessRole.TRADER, "ALICE"), (), 30)
    context = ssl.create_default_context(cafile=alice / "ca.crt")
    context.load_cert_chain(alice / "tls.crt", alice / "tls.key")
    (tmp_path / "sessions.toml").write_text("[sessions.ALICE]\naccount = 1\n")

    def scenario(stack):
        start_nginx(stack, nginx, tmp_path, own)

        def web(source):
            connection = http.client.HTTPSConnection(HERE, timeout=60, source_address=(source, 0), context=context)
            return stack.enter_context(closing(connection))

        def ask(connection, path, headers=None, body=None):
            connection.request("POST" if body else "GET", path, body, headers or {})
            answer = connection.getresponse()
            return answer.status, answer.read()

        def fix(source):
            plain = stack.enter_context(socket.create_connection((HERE, 9879), 60, (source, 0)))
            return stack.enter_context(context.wrap_socket(plain, server_hostname=HERE))

        greedy, other, *_ = STRANGERS
        status, body = ask(web(other), "/api/v3/time")
        assert (status, json.loads(body)["code"]) == (503, -1007)

        ours = (sys.executable, "-m", "matchengine.cli.main")
        start(stack, "leads", *ours, "node", "--bootstrap", "--id", "a", "--data-dir", tmp_path / "a")
        start(stack, "listens", *ours, "web", "--keys", tmp_path / "keys.json", "--max-client-connections", "101")
        start(stack, "FIX sessions of", *ours, "fix", "--config", tmp_path / "sessions.toml", "--client-tls", own)
        assert "serverTime" in json.loads(ask(web(other), "/api/v3/time")[1])
        assert ask(web(other), "/api/v3/order", body=bytes(65 * 1024))[1].startswith(b'{"code":-1101')
        assert [ask(web(greedy), "/ws", UPGRADE)[0] for _ in range(101)] == [101] * 100 + [429]

        # The gateway would refuse these if it took all clients for one.
        for connection in (web(other), web(other)):
            assert ask(connection, "/ws", UPGRADE)[0] == 101
            request = b'{"method": "LIST_SUBSCRIPTIONS", "id": 7}'
            connection.sock.sendall(bytes([0x81, 0x80 | len(request), 0, 0, 0, 0]) + request)
            assert json.loads(connection.sock.recv(1000)[2:]) == {"result": [], "id": 7}

        hasty = web(STRANGERS[2])
        answers = (ask(hasty, "/nothing") for _ in range(900))
        assert "nginx" in json.loads(next(body for status, body in answers if status == 429))["detail"]

        for _ in range(16):
            fix(greedy)
        with pytest.raises((ssl.SSLError, ConnectionError)):
            fix(greedy)
        session = fix(other)
        session.sendall(encode("A", 1, "20200101-00:00:00", *LOGON, target="MATCHENGINE"))
        assert session.recv(1000).startswith(b"8=FIX.4.4\1")

    in_namespace(scenario)


def test_nftables_lets_each_machine_reach_its_ports_only_and_limits_each_address():
    nft = program("nft", f"{os.environ['PATH']}:/usr/sbin", "install nftables")
    ports = (22, 443, 8080, 9101, 9878, 9879, 50051, 7001)

    def scenario(stack):
        for _ in range(2):  # loading it again replaces it
            subprocess.run([nft, "-f", ROOT / "ops/nftables.conf"], check=True)
        for port in ports:
            stack.enter_context(socket.create_server(("", port), backlog=2000))

        def connect(source, port, *, keep=True):
            """On the loopback interface, the answer is there when connect() returns."""
            client = stack.enter_context(socket.socket())
            client.bind((source, 0))
            client.setblocking(False)
            client.connect_ex((HERE, port))
            is_open = client.connect_ex((HERE, port)) == 0
            if not (is_open and keep):
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1" + bytes(7))
                client.close()
            return is_open

        def open_to(source):
            return {port for port in ports if connect(source, port)}

        public = {22, 443, 9879}
        assert open_to("127.0.0.9") == set(ports)
        assert open_to(MEMBER) == open_to(CLIENT) == public | {50051, 7001}
        assert open_to(PROMETHEUS) == public | {9101}
        assert open_to(STRANGERS[0]) == public
        assert sum(connect(STRANGERS[1], 443) for _ in range(280)) == 256
        assert 300 <= sum(connect(STRANGERS[2], 443, keep=False) for _ in range(2000)) < 2000
        assert connect(STRANGERS[3], 443)
        assert all(connect(MEMBER, 50051) for _ in range(400))

    in_namespace(scenario)
