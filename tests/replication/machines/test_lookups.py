"""A read leaves no new key in the defaultdicts of a machine's fields."""

from collections import defaultdict

import msgspec
import pytest

from matchengine import Machine, query, timer
from matchengine.replication.machines.machine import codec_of
from matchengine.replication.machines.timers import timers_of


class Ledger(msgspec.Struct):
    debts: dict[str, int] = msgspec.field(default_factory=lambda: defaultdict(int))
    parent: Ledger | None = None


class Bank(Machine[str, int]):
    balances: dict[str, int] = msgspec.field(default_factory=lambda: defaultdict(int, zoe=0, ann=5))
    ledger: Ledger = msgspec.field(default_factory=Ledger)

    def execute(self, name):
        return self.worth(name, 1)

    @query
    def worth(self, name: str, unit: int) -> int:
        return (self.balances[name] - self.ledger.debts[name]) // unit

    def query_version(self, _method, *arguments):
        return self.worth(*arguments)

    @timer
    def due(self):
        return self.balances["fees"], "fees"


def test_queries_versions_and_timers_answer_and_leave_the_state_as_it_was():
    bank = Bank()
    assert bank.query(b'["worth",["ann",1]]') == b"5"
    assert bank.query(b'["worth",["bob",1]]') == b"0"
    assert codec_of(Bank).query_version(bank, b'["worth",["cy",1]]') == 0
    assert timers_of(bank)["Bank.due"]() == (0, b'"fees"')
    with pytest.raises(ZeroDivisionError):
        bank.query(b'["worth",["dan",0]]')
    assert msgspec.json.encode(bank) == msgspec.json.encode(Bank())


def test_a_command_that_calls_a_query_keeps_its_keys():
    bank = Bank()
    bank.execute("bob")
    assert list(bank.balances) == ["zoe", "ann", "bob"]


def test_a_state_that_contains_itself_can_be_read():
    bank = Bank()
    bank.ledger.parent = bank.ledger
    assert bank.query(b'["worth",["bob",1]]') == b"0"
    assert not bank.ledger.debts
