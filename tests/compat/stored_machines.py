"""What a release stores for the library's users: the key-value store with leases, a machine's classes, request ids.

Rules of this file.  The stored directories describe the classes of the machines, so those classes never change.  A
lease lasts a year at most, and a request id a day, so both are written and opened at fixed times,
whatever the day is.
"""

import asyncio
import enum
import json
import time
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import partial
from typing import Annotated, Literal, NamedTuple, TypedDict
from unittest import mock
from uuid import UUID

import msgspec
from exchange_under_test import TIMEOUT_S

from matchengine import Machine, MachineError, Node, NodeConfig, RejectedError, migration, query, store
from matchengine.cluster.processes import free_addresses
from matchengine.replication.host.group import Group
from matchengine.service import InvalidArgumentError

HOUR_MS = 3_600_000
YEAR_MS = 365 * 24 * HOUR_MS
STORE_WRITTEN = datetime(2200, 1, 1, tzinfo=UTC)
STORE_OPENED = datetime(2200, 1, 2, tzinfo=UTC)
IDS_WRITTEN = datetime(2200, 1, 1, tzinfo=UTC)
IDS_OPENED = datetime(2200, 1, 1, second=10, tzinfo=UTC)


@asynccontextmanager
async def running(directory, machine, engine="matchengine"):
    """The only node of a cluster, and its client."""
    (address,) = free_addresses(1)
    config = NodeConfig("a", address, directory, bootstrap=not directory.exists(), engine=engine)
    async with Node(config, machine) as node, node.client(timeout_s=TIMEOUT_S) as client:
        yield node, client


async def outcome(client, command):
    try:
        return await client.apply(command)
    except RejectedError:
        return "rejected"


def as_json(value):
    return json.loads(msgspec.json.encode(value))


# --- the store ---------------------------------------------------------------------------------


def clock_from(start):
    """During the block, this process's clock runs from ``start``."""
    real_ns = time.time_ns
    shift_ns = int(start.timestamp()) * 10**9 - real_ns()
    return mock.patch("time.time_ns", side_effect=lambda: real_ns() + shift_ns)


async def fill_store(client, part):
    """Every kind of command, for keys and locks whose names begin with ``part``; returns the leases by name."""
    leases = {
        "long": await client.apply(store.Grant(YEAR_MS)),
        "short": await client.apply(store.Grant(HOUR_MS)),
        "revoked": await client.apply(store.Grant(YEAR_MS)),
        "first": await client.apply(store.Acquire(f"{part}/lock", HOUR_MS, "host-1", "first")),
        "released": await client.apply(store.Acquire(f"{part}/lock", YEAR_MS, "host-2", "released")),
        "second": await client.apply(store.Acquire(f"{part}/lock", YEAR_MS, "host-3", "second")),
        "third": await client.apply(store.Acquire(f"{part}/lock", YEAR_MS, "host-4", "third")),
    }
    commands = [
        *(store.Put(f"{part}/{name}", name, lease=leases[name]) for name in ("long", "short", "revoked")),
        store.Put(f"{part}/plain", "old", if_revision=0),
        store.Put(f"{part}/plain", "Grüße", if_value="old", fence=leases["first"]),
        store.Put(f"{part}/plain", "not written", if_value="old"),
        *(store.Put(f"{part}/gone/{number}", "") for number in range(3)),
        store.Delete(f"{part}/gone/0"),
        store.DeletePrefix(f"{part}/gone/"),
        store.KeepAlive(leases["long"]),
        store.Revoke(leases["revoked"]),
        store.Release(f"{part}/lock", "released"),
        store.Expire(),
    ]
    for command in commands:
        await client.apply(command)
    return leases


async def write_store(folder):
    with clock_from(STORE_WRITTEN):
        async with running(folder / "store", store.Store()) as (node, client):
            leases = {"snapshot": await fill_store(client, "snapshot")}
            await node.snapshot()
            leases["log"] = await fill_store(client, "log")
    (folder / "leases.json").write_text(json.dumps(leases))


async def ask_store(folder):
    """A day later, the leases of an hour have expired, and the others still keep their keys and their places."""
    found = {}
    with clock_from(STORE_OPENED):
        async with running(folder / "store", store.Store()) as (_, client):
            await client.apply(store.Expire())
            found["keys"] = await client.query(store.Store.get_prefix, "")
            for part, leases in json.loads((folder / "leases.json").read_text()).items():
                found[f"holder in the {part}"] = await client.query(store.Store.holder, f"{part}/lock")
                commands = [
                    *map(store.KeepAlive, leases.values()),
                    store.Put(f"{part}/late", "", fence=leases["first"]),
                    store.Put(f"{part}/fenced", "", fence=leases["second"]),
                    store.Release(f"{part}/lock", "second"),
                    store.Revoke(leases["long"]),
                    store.Grant(YEAR_MS),
                ]
                found[f"results in the {part}"] = [await outcome(client, command) for command in commands]
                found[f"next holder in the {part}"] = await client.query(store.Store.holder, f"{part}/lock")
            found["then keys"] = await client.query(store.Store.get_prefix, "")
    return found


# --- a user's machine, with many kinds of types --------------------------------------------------


class Kind(enum.Enum):
    ASSET = "asset"
    DEBT = "debt"


class Rate(NamedTuple):
    since: date
    percent: float


class Contact(TypedDict, total=False):
    mail: str


@dataclass
class Owner:
    id: UUID
    contact: Contact


class Account(msgspec.Struct, rename="camel", omit_defaults=True):
    kind: Kind
    owner: Owner | None = None
    interest_rates: tuple[Rate, ...] = ()
    parts: list[Account] = []


class Line(msgspec.Struct, array_like=True):
    name: str
    amount: Decimal
    receipt: bytes = b""


class Open(msgspec.Struct, tag=True):
    name: Annotated[str, msgspec.Meta(min_length=1, max_length=20)]
    account: Account


class Book(msgspec.Struct, tag="book"):
    line: Line
    way: Literal["cash", "bank"] = "bank"


class Ledger(Machine[Open | Book, Decimal]):
    """Answers with the sum of all lines."""

    accounts: dict[str, Account] = {}
    lines: list[Line] = []

    def execute(self, command):
        if isinstance(command, Open):
            self.accounts[command.name] = command.account
        elif command.line.name in self.accounts:
            self.lines.append(command.line)
        else:
            raise RejectedError("no such account")
        return sum((line.amount for line in self.lines), Decimal(0))

    @query
    def contents(self) -> tuple[dict[str, Account], list[Line]]:
        return self.accounts, self.lines


class Post(msgspec.Struct, tag=True):
    """What a later version of the user's program has in the place of ``Book``."""

    line: Line


class LedgerWithoutBook(Machine[Open | Post, Decimal]):
    """It reads the whole snapshot, so only the stored description shows that it would misread the log."""

    accounts: dict[str, Account] = {}
    lines: list[Line] = []

    def execute(self, command):
        return Ledger.execute(self, Book(command.line) if isinstance(command, Post) else command)

    @query
    def contents(self) -> tuple[dict[str, Account], list[Line]]:
        return self.accounts, self.lines


class MigratedLedger(LedgerWithoutBook):
    @classmethod
    @migration
    def from_book(cls, old: Book) -> Post:
        return Post(old.line)


async def fill_ledger(client, name):
    owner = Owner(UUID(int=7), {"mail": "zoë@example.org"})
    account = Account(Kind.ASSET, owner, (Rate(date(2020, 2, 29), 1.5),), [Account(Kind.DEBT)])
    await client.apply(Open(name, account))
    await client.apply(Book(Line(name, Decimal("10.50"), b"\x00\xff"), "cash"))
    await client.apply(Book(Line(name, Decimal("-0.25"))))
    assert await outcome(client, Book(Line("nobody", Decimal(1)))) == "rejected"


async def write_ledger(folder, engine):
    async with running(folder / f"ledger-{engine}", Ledger(), engine) as (node, client):
        await fill_ledger(client, "snapshot")
        await node.snapshot()
        await fill_ledger(client, "log")


async def ask_ledger(folder, engine):
    """Classes that do not fit are refused; the stored classes, and then others with a migration, read everything."""
    directory = folder / f"ledger-{engine}"
    line = Line("log", Decimal(100))
    found = {}
    try:
        async with running(directory, LedgerWithoutBook(), engine):
            found["without a migration"] = "starts"
    except MachineError:
        found["without a migration"] = "refused"
    for machine, command in (Ledger, Book(line)), (MigratedLedger, Post(line)):
        async with running(directory, machine(), engine) as (_, client):
            found[f"contents for {machine.__name__}"] = await client.query(machine.contents)
            found[f"next sum of {machine.__name__}"] = await client.apply(command)
    return found


# --- a user's machine, with integers among its floats --------------------------------------------


class Readings(Machine[int, str]):
    """Answers with a text that shows which of its numbers are integers."""

    numbers: list[float] = []
    by_name: dict[str, tuple[float, float]] = {}

    def execute(self, number):
        self.numbers += [number, number / 1, 2**53 + number]
        self.by_name[f"n{-number}"] = (number / 1, number)
        return repr((self.numbers, self.by_name))


async def write_readings(folder):
    async with running(folder / "readings", Readings()) as (node, client):
        await client.apply(1)
        await node.snapshot()
        await client.apply(2)


async def ask_readings(folder):
    async with running(folder / "readings", Readings()) as (_, client):
        return {"numbers": await client.apply(3)}


# --- a user's machine, with request ids ----------------------------------------------------------


class Payment(msgspec.Struct):
    """Its fields are not in alphabetical order, which matters to the checksum that is stored with its id."""

    payer: str
    cents: dict[str, int]


class Till(Machine[Payment, int]):
    """Answers with its balance, and names it in a rejection, so a second execution gives another answer."""

    balance: int = 0

    def execute(self, payment):
        balance = self.balance + sum(payment.cents.values())
        if balance < 0:
            raise RejectedError(f"the till has only {self.balance} cents")
        self.balance = balance
        return balance


SALE = Payment("zoë", {"tea": 3, "cake": 4})
REORDERED_SALE = Payment("zoë", {"cake": 4, "tea": 3})
REFUND = Payment("zoë", {"dinner": -10})


async def pay(node, payment, request_id):
    try:
        return await node.apply(payment, request_id=request_id)
    except RejectedError as error:
        return str(error)
    except InvalidArgumentError:
        return "refused"


async def write_till(folder):
    with clock_from(IDS_WRITTEN):
        async with running(folder / "till", Till()) as (node, client):
            # Unlike the node, its client waits for the election.
            await client.apply(Payment("nobody", {}))
            assert await pay(node, REFUND, "snapshot/refund") == "the till has only 0 cents"
            assert await pay(node, SALE, "snapshot/café") == 7
            await node.snapshot()
            assert await pay(node, REFUND, "log/refund") == "the till has only 7 cents"
            assert await pay(node, SALE, "log/café") == 14


async def ask_till(folder):
    """Ten seconds later, a retry gets the first result or rejection, and another command with its id is refused."""
    found = {}
    with clock_from(IDS_OPENED):
        async with running(folder / "till", Till()) as (node, client):
            found["balance"] = await client.apply(Payment("nobody", {}))
            for part in ("snapshot", "log"):
                found[f"result in the {part}"] = await pay(node, SALE, f"{part}/café")
                found[f"reordered command in the {part}"] = await pay(node, REORDERED_SALE, f"{part}/café")
                found[f"rejection in the {part}"] = await pay(node, REFUND, f"{part}/refund")
                found[f"other command in the {part}"] = await pay(node, REFUND, f"{part}/café")
            found["new id"] = await pay(node, SALE, "new")
    return found


# --- a user's machine, with its state in a file ---------------------------------------------------


class Diary:
    """Appends each command to its file, and answers with the whole file."""

    def __init__(self, file):
        self.file = file

    def apply(self, entries):
        return [self.append(entry.data) for entry in entries]

    def append(self, data):
        content = self.file.read_bytes() + data
        self.file.write_bytes(content)
        return content

    def snapshot(self):
        return iter([self.file.read_bytes()])

    def restore(self, chunks):
        self.file.write_bytes(b"".join(chunks))


async def append_to_diary(folder, text):
    async with running(folder / "diary", Diary(folder / "diary.txt")) as (_, client):
        return (await client.apply(text.encode())).decode()


async def write_diary(folder):
    (folder / "diary.txt").write_text("initial")
    await append_to_diary(folder, " stored")


async def ask_diary(folder):
    """There is no snapshot, so only the stored initial state keeps the replay from doubling the first command."""
    return {"content": await append_to_diary(folder, " new")}


# --- all ---------------------------------------------------------------------------------------


# An orderly stop takes a snapshot, which would leave no stored command for a later release to replay.
@mock.patch.object(Group, "take_last_snapshot", mock.AsyncMock())
def write(folder, engine):
    asyncio.run(write_ledger(folder, engine))
    # HashiCorp Raft stamps entries in its own process, whose clock cannot be set.
    if engine == "matchengine":
        asyncio.run(write_store(folder))
        asyncio.run(write_readings(folder))
        asyncio.run(write_till(folder))
        asyncio.run(write_diary(folder))


def ask(questions, exchange, **more):
    return as_json(asyncio.run(questions(exchange.directory, **more))).items()


KINDS = {
    "store with leases": partial(ask, ask_store),
    "machine with classes": partial(ask, ask_ledger, engine="matchengine"),
    "machine with classes on hashicorp": partial(ask, ask_ledger, engine="hashicorp"),
    "machine with integers among floats": partial(ask, ask_readings),
    "machine with request ids": partial(ask, ask_till),
    "machine with its state in a file": partial(ask, ask_diary),
}
