"""Runs a command in fresh namespaces, where mocks on loopback play the venue, a proxy and every other computer.

It prints the command's output, and the first bytes of each connection or datagram that a mock has received.
"""

import json
import select
import socket
import socketserver
import subprocess
import sys
import threading
from pathlib import Path

REMOTE = "192.0.2.1"
MODEL = "192.0.2.2"
RESPONSE = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}"
received = []


class Mock(socketserver.BaseRequestHandler):
    def handle(self):
        is_datagram = isinstance(self.request, tuple)
        data = self.request[0] if is_datagram else self.request.recv(65536)
        received.append([self.server.server_address[0], data.decode("latin-1")])
        if data.startswith(b"GET /slow"):
            self.request.sendall(RESPONSE[:-1])
            # The pause of a slow host, which ends early if the client gives up.
            select.select([self.request], [], [], 0.2)
            self.request.sendall(RESPONSE[-1:])
        elif is_datagram:
            # As a name server that knows no name.
            self.request[1].sendto(data[:2] + b"\x81\x83" + data[4:], self.client_address)
        elif data:
            self.request.sendall(RESPONSE)


def main():
    assert [name for _, name in socket.if_nameindex()] == ["lo"]
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for address in (REMOTE, MODEL):
        subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
    hosts = [
        f"127.0.0.1 localhost {socket.gethostname()}",
        f"{REMOTE} api.binance.com chat.test",
        f"{MODEL} model.test",
    ]
    Path("hosts").write_text("\n".join([*hosts, ""]))
    Path("resolv.conf").write_text(f"nameserver {REMOTE}\noptions timeout:1 attempts:1\n")
    for name in ("hosts", "resolv.conf"):
        subprocess.run(["mount", "--bind", name, f"/etc/{name}"], check=True)
    for server in (
        socketserver.TCPServer(("127.0.0.1", 8080), Mock),
        *(socketserver.TCPServer((REMOTE, port), Mock) for port in (80, 443, 5432)),
        socketserver.TCPServer((MODEL, 80), Mock),
        socketserver.UDPServer((REMOTE, 53), Mock),
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()
    command, environment = json.load(sys.stdin)
    output = subprocess.check_output(command, env=environment, text=True, timeout=300)
    print(json.dumps([output, received]))


if __name__ == "__main__":
    main()
