"""A unit test fails at a command that changes data of the program's modules, which a restart would lose."""

import importlib
import sys
import textwrap

import pytest

from matchengine import UnstorableStateError
from matchengine.testing import CheckedMachine

PROGRAM = """
import collections, enum, functools, itertools, logging, random, re, typing
import prometheus_client
import shop_helpers
from matchengine import Machine
from shop_helpers import remember

{definitions}

class Shop(Machine[str, None]):
    calls: typing.ClassVar[list[str]] = []
    names: list[str] = []

    def execute(self, name):
        global total
        self.names.append(name)
        {statement}
"""
HELPERS = """
SEEN = set()

def remember(name):
    SEEN.add(name)

def make_counter():
    last = 0
    def next_number():
        nonlocal last
        last += 1
    return next_number
"""


@pytest.fixture
def program(tmp_path, monkeypatch):
    """Imports a program whose ``execute`` ends with a statement."""

    def load(definitions, statement):
        (tmp_path / "shop_helpers.py").write_text(HELPERS)
        (tmp_path / "shop.py").write_text(PROGRAM.format(definitions=textwrap.dedent(definitions), statement=statement))
        monkeypatch.syspath_prepend(tmp_path)
        return importlib.import_module("shop")

    yield load
    del sys.modules["shop"], sys.modules["shop_helpers"]


@pytest.mark.parametrize(
    ("definitions", "statement", "place"),
    [
        ("ids = itertools.count(1)", "next(ids)", "module variable shop.ids"),
        ("next_id = itertools.count(1).__next__", "next_id()", "module variable shop.next_id"),
        ("owners = {}", "owners[name] = 1", "module variable shop.owners"),
        ("stock = {'a': [0] * 5000}", "stock['a'][7] = 1", "module variable shop.stock"),
        ("total = 0", "total += 1", "module variable shop.total"),
        ("", "total = 1", "module variable shop.total"),
        ("dice = random.Random(1)", "dice.random()", "module variable shop.dice"),
        ("", "remember(name)", "module variable shop_helpers.SEEN"),
        ("class Ids: last = 0", "Ids.last += 1", "class attribute shop.Ids.last"),
        ("class Ids: last = 0\nids = Ids()", "ids.last = 1", "module variable shop.ids"),
        ("def note(name, seen=[]): seen.append(name)", "note(name)", "default 1 of shop.note"),
        ("draw = shop_helpers.make_counter()", "draw()", "variable last in the closure of shop.draw"),
    ],
)
def test_a_command_that_changes_a_modules_data_fails(program, definitions, statement, place):
    shop = CheckedMachine(program(definitions, statement).Shop())
    with pytest.raises(UnstorableStateError, match=f"the command 'ann' has changed the {place}.*keep it in a field"):
        shop.apply("ann")


@pytest.mark.parametrize(
    ("definitions", "statement"),
    [
        ("log = logging.getLogger('shop')", "log.warning(name)"),
        (
            "class Kept(logging.Handler):\n  def emit(self, record): self.last = record\nkept = Kept()",
            "kept.emit(name)",
        ),
        ("sold = prometheus_client.Counter('sold', '', ['to'], registry=None)", "sold.labels(name).inc()"),
        ("@functools.cache\ndef price(name): return len(name)", "price(name)"),
        ("@functools.lru_cache(1)\ndef price(name): return len(name)", "price(name)"),
        (
            """
            def memoized(function):
                known = {}
                return functools.wraps(function)(lambda name: known.setdefault(name, function(name)))
            @memoized
            def price(name): return len(name)
            """,
            "price(name)",
        ),
        ("prices = collections.defaultdict(int, ann=1)", "prices[name]"),
        ("class Mode(enum.Flag): A = 1; B = 2", "Mode.A | Mode.B"),
        ("WORD = re.compile('[a-z]+')", "WORD.match(name)"),
        ("", "self.calls.append(name)"),
    ],
)
def test_logs_metrics_caches_and_reads_do_not_count(program, definitions, statement):
    machine = program(definitions, statement).Shop()
    shop = CheckedMachine(machine)
    shop.apply("ann")
    shop.apply("bob")
    assert machine.names == ["ann", "bob"]


def test_a_script_may_keep_the_machine_in_its_variables_and_change_its_constants(program):
    module = program("prices = {'ann': 1}", "prices[name]")
    module.machine = module.Shop()
    module.names = module.machine.names
    module.shop = CheckedMachine(module.machine)
    module.shop.apply("ann")
    module.prices["bob"] = 2
    module.shop.apply("bob")
    assert module.names == ["ann", "bob"]
