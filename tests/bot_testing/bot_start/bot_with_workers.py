"""Lets each kind of worker ask Binance, directly and through a proxy.  Takes a start method, or "interpreter"."""

from __future__ import annotations

import concurrent.futures
import multiprocessing
import os
import socket
import sys
import urllib.request


def ask() -> None:
    response = urllib.request.urlopen("https://api.binance.com/api/v3/ping").read().decode()
    with socket.create_connection(("127.0.0.1", 8080)) as proxy:
        try:
            proxy.send(b"CONNECT api.binance.com:443 HTTP/1.1\r\n\r\n")
        except PermissionError:
            print(response, "blocked", flush=True)


def ask_in_processes(method: str) -> None:
    context = multiprocessing.get_context(method)
    # The variables that load the guard reach a fork server and its children all the same.
    os.environ.clear()
    process = context.Process(target=ask)
    process.start()
    process.join()
    with context.Pool(1) as pool:
        pool.apply(ask)
    with concurrent.futures.ProcessPoolExecutor(1, context) as executor:
        executor.submit(ask).result()


def ask_in_interpreter() -> None:
    os.environ.clear()
    with concurrent.futures.InterpreterPoolExecutor(1) as executor:
        executor.submit(ask).result()


if __name__ == "__main__":
    if sys.argv[1] == "interpreter":
        ask_in_interpreter()
    else:
        ask_in_processes(sys.argv[1])
