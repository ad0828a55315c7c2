"""Connects to the mocks of at_mocks.py in many ways, and prints for each way whether the guard has blocked it."""

import asyncio
import json
import socket
import subprocess
import sys
from importlib.util import find_spec

HOST = sys.argv[1]
NAME = HOST.encode()
PROXY = ("127.0.0.1", 8080)
CONNECT = b"CONNECT %s:80 HTTP/1.1\r\n\r\n" % NAME


def send(address, data=b"hello"):
    with socket.socket() as connection:
        connection.connect(address)
        connection.sendall(data)
        connection.recv(1)


async def send_in_loop(address, data=b"hello"):
    reader, writer = await asyncio.open_connection(*address)
    writer.write(data)
    await reader.read()
    writer.close()


def connect_to_own_server():
    with socket.create_server(("127.0.0.1", 0)) as server:
        socket.create_connection(server.getsockname()).close()


async def resolve():
    import aiodns

    await aiodns.DNSResolver().getaddrinfo(HOST, socket.AF_INET)


def child(*options, **arguments):
    program = f"import socket; socket.create_connection(({HOST!r}, 80))"
    ended = subprocess.run([sys.executable, *options, "-c", program], capture_output=True, check=False, **arguments)
    if ended.returncode:
        raise PermissionError(ended.stderr)


def is_blocked(way):
    try:
        way()
    except (PermissionError, FileNotFoundError) as error:
        if "matchengine blocked" not in str(error):
            raise
        return True
    return False


WAYS = {
    "venue": lambda: send(("localhost", 8080)),
    "own server": connect_to_own_server,
    "local database": lambda: send(("localhost", 6379)),
    "socket": lambda: send((HOST, 80)),
    "datagram": lambda: socket.socket(type=socket.SOCK_DGRAM).sendto(b"hello", (HOST, 53)),
    "lookup": lambda: socket.gethostbyname(HOST),
    "asyncio": lambda: asyncio.run(send_in_loop((HOST, 80))),
    "tunnel": lambda: send(PROXY, CONNECT),
    "tunnel in asyncio": lambda: asyncio.run(send_in_loop(PROXY, CONNECT)),
    "http proxy": lambda: send(PROXY, b"GET http://%s/ HTTP/1.1\r\n\r\n" % NAME),
    "socks4": lambda: send(PROXY, b"\4\1\0\x50\0\0\0\1\0%s\0" % NAME),
    "socks5": lambda: send(PROXY, b"\5\1\0\3%c%s\0\x50" % (len(NAME), NAME)),
    "child": child,
    "isolated child": lambda: child("-I"),
    "child without variables": lambda: child(env={}),
    "shell": lambda: subprocess.call(["sh", "-c", "exit 0"]),
}
if hasattr(socket, "AF_UNIX"):
    WAYS["unix socket"] = lambda: socket.socket(socket.AF_UNIX).connect("\0database")
if find_spec("aiodns"):
    WAYS["aiodns"] = lambda: asyncio.run(resolve())
if find_spec("uvloop"):
    import uvloop

    WAYS["uvloop"] = lambda: uvloop.run(send_in_loop((HOST, 80)))

print(json.dumps({name: is_blocked(way) for name, way in WAYS.items()}))
