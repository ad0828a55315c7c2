"""A replicated ledger whose state is in SQLite, in ./ledger.db: python examples/sqlite_ledger.py [ADDRESS]"""

import asyncio
import sqlite3
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing

from matchengine import Entry, Node, NodeConfig

CHUNK_BYTES = 2**20
MAX_DIGITS = 9


class Ledger:
    """Records deposits.  A command is a number of cents, and its answer is the new balance."""

    def __init__(self, path: str) -> None:
        # The node calls one method at a time, but from several threads.
        self.db = sqlite3.connect(path, check_same_thread=False)
        # The node's log makes commands durable, so a transaction need not wait for the disk.
        # If a power loss damages the file, delete it: the node fills it again.
        self.db.execute("pragma synchronous = off")
        self.db.execute("create table if not exists deposits (entry, place, balance, primary key (entry, place))")

    def balance(self) -> int:
        last = self.db.execute("select balance from deposits order by entry desc, place desc limit 1").fetchone()
        return last[0] if last else 0

    def apply(self, entries: Sequence[Entry]) -> list[bytes]:
        with self.db:
            return [self.deposit(entry) for entry in entries]

    def deposit(self, entry: Entry) -> bytes:
        if not entry.data.isdigit() or len(entry.data) > MAX_DIGITS:
            return b"rejected: cents must have 1 to %d digits" % MAX_DIGITS
        balance = self.balance() + int(entry.data)
        # Several commands may share an index, but not a position.
        self.db.execute("insert into deposits values (?, ?, ?)", (*entry.position, balance))
        return b"%d" % balance

    def snapshot(self) -> Iterator[bytes]:
        copy = self.db.serialize()
        return (copy[start : start + CHUNK_BYTES] for start in range(0, len(copy), CHUNK_BYTES))

    def restore(self, chunks: Iterable[bytes]) -> None:
        with closing(sqlite3.connect(":memory:")) as source:
            source.deserialize(b"".join(chunks))
            source.backup(self.db)


async def main(address: str = "127.0.0.1:7001") -> None:
    config = NodeConfig("a", address, "ledger-data", bootstrap=True)
    ledger = Ledger("ledger.db")
    with closing(ledger.db):
        async with Node(config, ledger) as node:
            balance = await node.apply(b"100", forward=True)
            print(balance.decode())


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
