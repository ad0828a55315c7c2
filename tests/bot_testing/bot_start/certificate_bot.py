"""Connects to its own TLS server on loopback, and prints what became of each attempt."""

import asyncio
import json
import os
import shutil
import socket
import ssl
import sys
import threading
from contextlib import suppress
from pathlib import Path

own, other = map(Path, sys.argv[1:])
listener = socket.create_server(("127.0.0.1", 0))


def serve():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(own / "tls.crt", own / "tls.key")
    while True:
        with suppress(OSError), context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            connection.recv(1)


def by_socket(context, name="localhost"):
    context.wrap_socket(socket.create_connection(listener.getsockname()), server_hostname=name).close()


async def by_loop(context):
    _, writer = await asyncio.open_connection(*listener.getsockname(), ssl=context, server_hostname="localhost")
    writer.transport.abort()


def trusting(directory):
    """The file is gone before the context is used."""
    copy = Path(shutil.copy(directory / "ca.crt", "roots.pem"))
    context = ssl.create_default_context(cafile=copy)
    copy.unlink()
    return context


def loaded_for_binance(context):
    context.wrap_socket(socket.socket(), server_hostname="api.binance.com").close()
    context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname="api.binance.com")
    # The class's own method would load them.
    return super(ssl.SSLContext, context).cert_store_stats()["x509"]


def outcome(attempt):
    try:
        return attempt()
    except OSError as error:
        return type(error).__name__


threading.Thread(target=serve, daemon=True).start()
os.environ["SSL_CERT_FILE"] = str(own / "ca.crt")
attempts = {
    "loaded for Binance": lambda: [*map(loaded_for_binance, (trusting(own), ssl.create_default_context()))],
    "listed": lambda: len(trusting(own).get_ca_certs()),
    "trusted": lambda: by_socket(trusting(own)),
    "trusted by default": lambda: by_socket(ssl.create_default_context()),
    "trusted in a loop": lambda: asyncio.run(by_loop(trusting(own))),
    "other authority": lambda: by_socket(trusting(other)),
    "other authority in a loop": lambda: asyncio.run(by_loop(trusting(other))),
    "other name": lambda: by_socket(trusting(own), "other.test"),
    "missing file": lambda: ssl.create_default_context(cafile="missing.pem"),
}
print(json.dumps({name: outcome(attempt) for name, attempt in attempts.items()}))
