"""``ops/nginx.conf`` before real gateways, and ``ops/nftables.conf``, each in a network namespace of its own."""

import http.client
import json
import os
import select
import socket
import ssl
import subprocess
from contextlib import closing

import pytest
from proxy_machine import (
    CLIENT,
    HERE,
    MATCHENGINE,
    MEMBER,
    PROMETHEUS,
    ROOT,
    STRANGERS,
    WEB_PORTS,
    in_namespace,
    program,
    start,
    start_nginx,
)

from fix_client import LOGON, encode
from matchengine.gateways.web.server.limits import DEFAULT_LIMITS
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]

#: An empty WebSocket frame from a client, with a mask of zeros.
PONG = bytes([0x8A, 0x80, 0, 0, 0, 0])
UPGRADE = {
    "Upgrade": "websocket",
    "Connection": "Upgrade",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
}


def test_nginx_passes_both_gateways_on_and_limits_each_address(tmp_path):
    authority = found_authority(tmp_path / "certs", 30)
    own = authority.issue(Identity(AccessRole.TRADER, "gateway"), (HERE,), 30)
    alice = authority.issue(Identity(AccessRole.TRADER, "ALICE"), (), 30)
    context = ssl.create_default_context(cafile=alice / "ca.crt")
    context.load_cert_chain(alice / "tls.crt", alice / "tls.key")
    (tmp_path / "sessions.toml").write_text("[sessions.ALICE]\naccount = 1\n")

    def scenario(stack):
        # The slowest machine exceeds this rate.
        start_nginx(stack, tmp_path, own, {"rate=200r/s": "rate=1r/s", "burst=4000": "burst=1000"})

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

        start(stack, "leads", *MATCHENGINE, "node", "--bootstrap", "--id", "a", "--data-dir", tmp_path / "a")
        start(stack, "listens", *MATCHENGINE, "web", "--keys", tmp_path / "keys.json")
        start(
            stack, "FIX sessions of", *MATCHENGINE, "fix", "--config", tmp_path / "sessions.toml", "--client-tls", own
        )
        assert "serverTime" in json.loads(ask(web(other), "/api/v3/time")[1])
        assert ask(web(other), "/api/v3/order", body=bytes(65 * 1024))[1].startswith(b'{"code":-1101')
        limit = DEFAULT_LIMITS.max_client_connections
        held = []
        while len(held) < limit:
            held.append(web(greedy))
            assert ask(held[-1], "/ws", UPGRADE)[0] == 101
            # On a busy machine this loop outlasts the time after which the gateway closes a silent connection.
            if len(held) % 200 == 0:
                for connection in held:
                    connection.sock.sendall(PONG)
        assert ask(web(greedy), "/ws", UPGRADE)[0] == 429

        # The gateway would refuse these if it took all clients for one.
        for connection in (web(other), web(other)):
            assert ask(connection, "/ws", UPGRADE)[0] == 101
            request = b'{"method": "LIST_SUBSCRIPTIONS", "id": 7}'
            connection.sock.sendall(bytes([0x81, 0x80 | len(request), 0, 0, 0, 0]) + request)
            assert json.loads(connection.sock.recv(1000)[2:]) == {"result": [], "id": 7}

        hasty = web(STRANGERS[2])
        answers = (ask(hasty, "/nothing") for _ in range(2000))
        assert "nginx" in json.loads(next(body for status, body in answers if status == 429))["detail"]

        for _ in range(16):
            fix(greedy)
        with pytest.raises((ssl.SSLError, ConnectionError)):
            fix(greedy)
        session = fix(other)
        session.sendall(encode("A", 1, "20200101-00:00:00", *LOGON, target="MATCHENGINE"))
        assert session.recv(1000).startswith(b"8=FIX.4.4\1")

    in_namespace(scenario)


def test_nginx_gives_the_other_gateway_only_a_request_that_it_has_not_sent(tmp_path):
    own = found_authority(tmp_path / "certs", 30).issue(Identity(AccessRole.TRADER, "gateway"), (HERE,), 30)
    context = ssl.create_default_context(cafile=own / "ca.crt")

    def scenario(stack):
        start_nginx(stack, tmp_path, own, {})
        gateways = [stack.enter_context(socket.create_server(("127.0.0.1", port))) for port in WEB_PORTS]
        client = stack.enter_context(closing(http.client.HTTPSConnection(HERE, timeout=60, context=context)))

        def lose_response(method):
            """Returns the gateway that has got the request."""
            client.request(method, "/api/v3/order?symbol=ACME", "orderId=1\n")
            (gateway,), _, _ = select.select(gateways, [], [], 60)
            with gateway.accept()[0] as connection, connection.makefile() as lines:
                assert next(lines).startswith(f"{method} /api/v3/order?symbol=ACME ")
                assert "orderId=1\n" in lines
            response = client.getresponse()
            assert (response.status, json.load(response)["code"]) == (503, -1007)
            assert select.select(gateways, [], [], 0)[0] == []
            return gateway

        for _ in WEB_PORTS:
            (chosen,) = {lose_response(method) for method in ("POST", "PUT", "DELETE")}
            gateways.remove(chosen)
            chosen.close()

    in_namespace(scenario)


def test_nftables_lets_each_machine_reach_its_ports_only_and_limits_each_address():
    nft = program("nft", f"{os.environ['PATH']}:/usr/sbin", "install nftables")
    ports = (22, 443, *WEB_PORTS, 9101, 9878, 9879, 50051, 7001)

    def scenario(stack):
        for _ in range(2):  # loading it again replaces it
            subprocess.run([nft, "-f", ROOT / "ops/nftables.conf"], check=True)
        for port in ports:
            stack.enter_context(socket.create_server(("", port), backlog=4096))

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
        assert sum(connect(CLIENT, 50051) for _ in range(280)) == 256 - 2  # open_to() has kept two
        assert sum(connect(STRANGERS[1], 443) for _ in range(1020)) == 1000 > DEFAULT_LIMITS.max_client_connections + 16
        assert 1200 <= sum(connect(STRANGERS[2], 443, keep=False) for _ in range(3000)) < 3000
        assert connect(STRANGERS[3], 443)
        assert all(connect(MEMBER, 50051) for _ in range(400))

    in_namespace(scenario)
