"""The store in the simulator: what its clients do, and the rules that only the store has.

The simulator compares nodes with one more ``Store``, which would share the store's mistakes.  These rules do not.
"""

from typing import NamedTuple

import msgspec
from history_parts import check_parts

from matchengine.store import (
    Acquire,
    Delete,
    DeletePrefix,
    Grant,
    Holder,
    KeepAlive,
    KeyValue,
    Put,
    Release,
    Revoke,
    Store,
)
from matchengine.store.machine import Command
from matchengine.testing.linearizability import Operation, Verdict
from matchengine.testing.simulator import Chance
from matchengine.testing.simulator.checkers import Checker

#: Keys without leases.  There are enough that the search meets few concurrent commands for each.
KEYS = tuple(f"key/{number}" for number in range(8))
LOCKS = ("lock/a", "lock/b")
#: The keys of leases, and those that the holders of locks write.
OWNED = "owned/"
#: All leases are short enough to expire at the end of a run.
TTLS_MS = (100, 1000, 3000, 3000)


def decoded(data: bytes) -> Command:
    return msgspec.json.decode(data, type=Command)


class Call(NamedTuple):
    """Writes ``value`` to a key, unless it is a read; None deletes it.  ``expected`` is empty, or has one value."""

    key: str
    is_read: bool = False
    value: str | None = None
    expected: tuple[str | None, ...] = ()


class Register:
    """The model of one key.  A read gives its value, and a write whether it has changed anything."""

    def initial(self):
        return None

    def step(self, state, call):
        if call.is_read:
            return state, state
        after = call.value if call.expected in ((), (state,)) else state
        return after, after != state

    def agrees(self, right, seen):
        return right == seen


class LinearizableKeys(Checker):
    """What clients are told about each key, and when, has an order in which a register explains it."""

    name = "linearizable keys"
    max_steps = 200_000

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._operations: dict[object, Operation] = {}
        #: No two commands write the same value, so a revision that was read stands for one value.
        self._values = {0: None}

    def issued(self, client, data):
        command = decoded(data)
        if isinstance(command, Put | Delete) and command.key in KEYS:
            expected = () if command.if_revision is None else (self._values[command.if_revision],)
            if isinstance(command, Put) and command.if_value is not None:
                expected = (command.if_value,)
            call = Call(command.key, value=getattr(command, "value", None), expected=expected)
            self._operations[data] = Operation(client.number, self.context.timeline.now, call)

    def acknowledged(self, _client, ticket, _sequence, answer):
        if begun := self._operations.get(ticket.command):
            end, result = self.context.timeline.now, int(answer.payload.removeprefix(b"+")) > 0
            self._operations[ticket.command] = msgspec.structs.replace(begun, end=end, result=result)

    def read(self, client, read, _index, found):
        if read.query < len(KEYS):
            if found:
                self._values[found.revision] = found.value
            call, now = Call(KEYS[read.query], is_read=True), self.context.timeline.now
            self._operations[object()] = Operation(client.number, read.at, call, now, found and found.value)

    def settled(self, _process):
        history, self._operations = self._operations.values(), {}
        report = check_parts(lambda _key: Register(), history, lambda each: each.call.key, max_steps=self.max_steps)
        for key, judgement in report.parts.items():
            self.context.count(f"histories: {judgement.verdict}")
            if judgement.verdict is Verdict.NOT_LINEARIZABLE:
                self.broken(f"{key}: {judgement.explanation.text()}")


class RisingTokens(Checker):
    """Each holder of a lock has a higher token than all before it, and only the holder's token passes a fence."""

    name = "rising tokens"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        #: For each process and lock, the highest token, and whether its lease still holds the lock.
        self._tokens: dict[tuple[object, str], tuple[int, bool]] = {}

    def executed(self, process, entry, answer):
        for lock in LOCKS:
            holder, (highest, is_held) = process.user.holder(lock), self._tokens.get((process, lock), (0, False))
            if holder and (holder.token < highest or (holder.token == highest and not is_held)):
                self.broken(f"{process.id} gives {lock} to the token {holder.token} at {entry.index}, after {highest}")
            self._tokens[process, lock] = (holder.token, True) if holder else (highest, False)
        fence = getattr(decoded(entry.data), "fence", None)
        if fence is not None and answer.startswith(b"+"):
            self.context.count("fenced commands")
            if all(self._tokens[process, lock] != (fence, True) for lock in LOCKS):
                self.broken(f"{process.id} accepts the token {fence} at {entry.index}, which holds no lock")


class ExpiringLeases(Checker):
    """When no client sends commands any more, all leases end, and their keys and locks with them."""

    name = "expiring leases"

    def settled(self, process):
        store = process.user
        leased = (each for each in store.get_prefix(OWNED) if each.lease)
        if left := [*filter(None, map(store.holder, LOCKS)), *leased]:
            self.broken(f"{process.id} keeps {left[0]}")


class StoreWorkload:
    """Clients compare and set keys, wait for locks, and write with the tokens that they have read, also old ones."""

    queries = len(KEYS) + 4 * len(LOCKS) + 1
    watchers = 4
    #: Its leases are short, and the workloads with request ids that derive from it need steady clocks.
    skips_time = False
    checkers = (LinearizableKeys, RisingTokens, ExpiringLeases)

    def machine(self) -> Store:
        return Store()

    def read(self, machine: Store, query: int) -> object:
        if query < len(KEYS):
            return machine.get(KEYS[query])
        return machine.holder(LOCKS[query % len(LOCKS)]) if query < self.queries - 1 else machine.get_prefix(OWNED)

    def command(self, chance: Chance, client: int, number: int, known: object) -> bytes:
        # LinearizableKeys knows an operation by its bytes, so white space at the end makes each command unique.
        mark = f"{number:b}{client:04b}".translate({ord("0"): " ", ord("1"): "\t"})
        return msgspec.json.encode(chance.choice(self._choices(chance, client, number, known))) + mark.encode()

    def _choices(self, chance: Chance, client: int, number: int, known: object) -> list[Command]:
        key, lock, ttl_ms = chance.choice(KEYS), chance.choice(LOCKS), chance.choice(TTLS_MS)
        value, owner, owned = f"{client}-{number}", f"c{client}", f"{OWNED}{chance.randrange(0, 3)}"
        choices = [Put(key, value), Put(key, value, if_revision=0), Delete(key), Acquire(lock, ttl_ms, value, owner)]
        if isinstance(known, KeyValue):
            key, revision = known.key, known.revision
            choices += [
                Put(key, value, if_revision=revision),
                Put(key, value, if_value=known.value),
                Delete(key, revision),
            ]
        elif isinstance(known, Holder):
            token = known.token + chance.skewed(0, 4)  # the next ones may belong to leases that wait
            choices += [Put(owned, value, fence=token), Put(owned, value, lease=token), DeletePrefix(OWNED, token)]
            choices += [KeepAlive(token), Revoke(token), Release(lock, owner)]
        else:
            choices += [Put(key, value), Grant(ttl_ms), Acquire(lock, ttl_ms, value, owner)]
        return choices
