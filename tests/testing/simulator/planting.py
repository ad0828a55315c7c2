"""How bugs are planted in the product, and on which simulated clusters they are looked for."""

import ast
import inspect
import textwrap
from collections.abc import Callable, Iterator, Mapping
from contextlib import ContextDecorator
from functools import wraps
from types import CodeType
from typing import Any, NamedTuple

import pytest

from matchengine.replication.raft.settings import FAST
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.testing.simulator.context import USUAL_WORK
from matchengine.testing.simulator.faults import Fault
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.testing.simulator.world import World

Patch = pytest.MonkeyPatch
#: Puts a bug into the product.
Plant = Callable[[Patch], None]
#: Changes what a simulated cluster is like, after the seed has chosen.
Habits = Callable[[World], None]


class Planted(NamedTuple):
    """A bug; ``caught_by`` names the rule that catches it, and ``saying`` is a pattern for that rule's complaint.

    ``faults``, ``nodes``, ``steps`` and ``habits`` are those of the runs that look for it, with the seeds from 0 up to
    ``seeds``.  ``seed`` is one in which that rule catches it early, and a search begins with it.
    """

    name: str
    known: str
    caught_by: str
    plant: Plant
    faults: tuple[Fault, ...]
    nodes: int = 3
    steps: int = 8000
    seeds: int = 40
    habits: Habits = lambda _world: None
    seed: int = 0
    saying: str = ""


# --- plants --------------------------------------------------------------------------------


class NoSlips(ContextDecorator):
    """Fails the test if planted code has a wrong name or a wrong call in it.

    The product catches many errors and carries on, so a rule might see only what follows from the slip, and that can
    look like the planted bug.  The failure of a test is no ``Exception``, so the product lets it pass.
    """

    def __enter__(self) -> None:
        return None

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, AttributeError | ImportError | NameError | TypeError):
            pytest.fail(f"the plant itself is broken: {error!r}")


def replaced(owner: object, name: str, value: object) -> Plant:
    """A plant that puts ``value`` in the place of ``owner.name``."""
    if inspect.isfunction(value):
        value = NoSlips()(value)
    return lambda patch: patch.setattr(owner, name, value)


def around(owner: Any, name: str, wrapper: Callable[..., Any]) -> Plant:
    """A plant that calls ``wrapper(original, *args)`` in the place of ``owner.name(*args)``."""
    original = getattr(owner, name)

    @wraps(original)
    def wrapped(*args: Any, **more: Any) -> Any:
        return wrapper(original, *args, **more)

    return replaced(owner, name, wrapped)


def edited(function: Any, changes: Mapping[str, str]) -> Plant:
    """A plant that edits the source of a function or property.

    Each key of ``changes`` has to stand there exactly once, so that a row whose code has changed says so.
    """
    target = getattr(function, "fget", function)

    def plant(patch: Patch) -> None:
        patch.setitem(target.__globals__, NoSlips.__name__, NoSlips)
        patch.setattr(target, "__code__", _code_with(target, changes))

    return plant


def _code_with(function: Any, changes: Mapping[str, str]) -> CodeType:
    source = textwrap.dedent(inspect.getsource(function))
    for old, new in changes.items():
        if source.count(old) != 1:
            raise LookupError(f"{function.__qualname__}: {old!r} stands there {source.count(old)} times")
        source = source.replace(old, new)
    tree = ast.parse(source)
    (definition,) = tree.body
    assert isinstance(definition, ast.FunctionDef | ast.AsyncFunctionDef)
    definition.decorator_list = []
    _guard_against_slips(definition)
    # The names of enclosing functions, and the class that super() needs, have to stay free.
    free = ast.arguments([], [ast.arg(name) for name in function.__code__.co_freevars], None, [], [], None, [])
    tree.body = [ast.FunctionDef("enclosing", free, [definition], [])]
    ast.increment_lineno(ast.fix_missing_locations(tree), function.__code__.co_firstlineno - 1)
    whole = compile(tree, function.__code__.co_filename, "exec")
    return next(code for code in _codes_in(whole) if code.co_name == function.__name__)


def _guard_against_slips(definition: ast.AST) -> None:
    """Put the body of the function, and of each function within it, under ``with NoSlips():``."""
    for node in list(ast.walk(definition)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            guard = ast.Call(ast.Name(NoSlips.__name__, ast.Load()), [], [])
            node.body = [ast.With([ast.withitem(guard)], node.body)]


def _codes_in(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _codes_in(constant)


def several(*plants: Plant) -> Plant:
    """All of these together."""

    def plant(patch: Patch) -> None:
        for each in plants:
            each(patch)

    return plant


def with_habits(habits: Habits) -> Plant:
    """Gives all simulated clusters these habits."""
    return around(World, "_choose_habits", lambda choose, world, nodes: (choose(world, nodes), habits(world)))


def always(*_args: object, **_more: object) -> bool:
    return True


def never(*_args: object, **_more: object) -> bool:
    return False


def nothing(*_args: object, **_more: object) -> None:
    return None


def zero(*_args: object, **_more: object) -> int:
    return 0


# --- faults that go together ---------------------------------------------------------------

F = Fault
ELECTIONS = (F.PARTITION, F.KILL, F.PAUSE, F.ONE_WAY)
LAGGING = (F.PARTITION, F.KILL, F.SNAPSHOT)
READING = (F.PARTITION, F.PAUSE, F.DRIFT)
LOSING = (F.POWER, F.KILL)
MEMBERS = (F.MEMBERSHIP, F.PARTITION, F.KILL)

# --- clusters in which some bugs show sooner -----------------------------------------------


def calm(world: World) -> None:
    """Little but elections."""
    world.think_us = 2 * SECOND


def busy(world: World) -> None:
    world.think_us = 60 * MS


def crowded(world: World) -> None:
    """So much in flight that frames get longer than a sector."""
    world.think_us = 15 * MS


def small_appends(world: World) -> None:
    busy(world)
    world.limits["max_append_entries"] = 1


def short_logs(world: World) -> None:
    busy(world)
    world.policy = SnapshotPolicy(entries=10)
    world.limits |= {"trailing_entries": 0, "max_trailing_bytes": 0}


def tiny_logs(world: World) -> None:
    short_logs(world)
    world.policy = SnapshotPolicy(entries=1)


def overtaken_snapshots(world: World) -> None:
    """So many appends are in flight that they can take a follower beyond a snapshot that is sent after them."""
    short_logs(world)
    world.policy = SnapshotPolicy(entries=4)
    world.limits |= dict.fromkeys(("max_inflight_requests", "max_partial_requests", "max_uncommitted_entries"), 256)
    world.limits["max_inflight_bytes"] = 8 * 1024 * 1024
    world.fault_gap_us, world.think_us, world.work_latency, world.learners = 400 * MS, 200 * MS, USUAL_WORK, 0


def long_logs(world: World) -> None:
    busy(world)
    world.policy = SnapshotPolicy(entries=1000)


def learning(world: World) -> None:
    busy(world)
    world.learners = 2


def like(*others: Habits, **settings: Any) -> Habits:
    """Clusters like ``others``, one after the other, with these settings of the simulated world."""

    def habits(world: World) -> None:
        for other in others:
            other(world)
        for name, value in settings.items():
            assert hasattr(world, name), name
            setattr(world, name, value)

    return habits


#: A fault about every 600 ms: time enough for an election.
steady = like(fault_gap_us=600 * MS, think_us=60 * MS)
#: All members are voters from the start, and elections are short.
settled = like(learners=0, grows=False, timing=FAST)
hasty = like(fault_gap_us=100 * MS)
steady_short = like(short_logs, steady)
steady_tiny = like(tiny_logs, steady)
hasty_short = like(short_logs, hasty, think_us=200 * MS)
hasty_tiny = like(tiny_logs, hasty, think_us=200 * MS)
slow_disks = like(steady, disk_latency=(20 * MS, 250 * MS))
