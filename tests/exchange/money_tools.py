"""An engine with assets, which proves after every batch that its reports and its balances add up."""

from collections import Counter

from exchange_tools import batch, instrument_batch, rules_batch
from implementations import restored

from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.levels import FAIR_BUSTS
from matchengine.exchange.money_codec import (
    AssetNaming,
    FundingRequest,
    pack_asset,
    pack_bust,
    pack_freeze,
    pack_funding,
    pack_naming,
    unpack_outcomes,
)
from matchengine.exchange.movements import movements
from matchengine.exchange.types import ExecType, MovementKind, Rule

#: Shares, and cents.
ACME, USD = 1, 2
BUYER, SELLER, OTHER, FEES = 1, 2, 3, 99


def deposit(account, asset, amount, number=0, source="bank"):
    return FundingRequest(MovementKind.DEPOSIT, source, number, account, asset, amount)


def transfer(account, other, asset, amount, number=0):
    return FundingRequest(MovementKind.TRANSFER, "bank", number, account, asset, amount, other)


def reserve(account, asset, amount, number=0):
    return FundingRequest(MovementKind.WITHDRAWAL_RESERVED, "bank", number, account, asset, amount)


def post(number):
    return FundingRequest(MovementKind.WITHDRAWAL_POSTED, "bank", number)


def void(number):
    return FundingRequest(MovementKind.WITHDRAWAL_VOIDED, "bank", number)


class Venue:
    """Instrument 1 is ACME in USD, with a tick of a cent; makers pay 0.02 %, takers the highest rate of 0.05 %."""

    def __init__(self, build, **options):
        self.engine = build(is_recorded=True, **options)
        #: The full reports of the last batch, and of all.
        self.told, self.journal = [], []
        self.execute(instrument_batch(b"ACME"))
        self.request(pack_asset("ACME", 0))
        self.request(pack_asset("USD", 2))
        assert not self.name(AssetNaming(1, ACME, USD, FEES, 500))
        self.rules((Rule.MAKER_FEE, 200), (Rule.TAKER_FEE, 500))

    def execute(self, packed, time=0):
        answer = self.engine.execute(packed, time)
        self.told = [*unpack_full_reports(b"".join(self.engine.take_full_reports()))]
        self.journal += self.told
        self.engine.check()
        self._audit()
        return answer

    def _audit(self):
        sums, reserved, by_trade = Counter(), Counter(), Counter()
        for row in (row for report in self.journal for row in movements(report)):
            sums[row.account, row.asset] += row.amount
            reserved[row.account, row.asset] += row.reserved
            by_trade[row.trade_id, row.asset] += row.amount if row.trade_id else 0
            assert min(row.free, row.locked) >= 0, row
            assert row.free + row.locked == sums[row.account, row.asset], row
        assert not any(by_trade.values())
        rows = self.engine.all_balances()
        assert +sums == {(account, asset): free + locked for account, asset, free, locked, _ in rows}
        assert +reserved == {(account, asset): amount for account, asset, *_, amount in rows if amount}

    def restart(self):
        """Go on from a snapshot."""
        before, self.engine = self.engine, restored(self.engine, is_recorded=True)
        assert b"".join(self.engine.snapshot()) == b"".join(before.snapshot())
        assert self.engine.all_balances() == before.all_balances()

    def request(self, packed):
        (outcome,) = unpack_outcomes(self.execute(packed))
        return outcome

    def name(self, naming):
        return self.request(pack_naming(naming)).reason

    def rules(self, *rules, instrument=1):
        self.execute(rules_batch(*rules, instrument=instrument))
        assert ExecType.REJECTED not in [report.exec_type for report in self.told]

    def fund(self, *requests):
        return unpack_outcomes(self.execute(pack_funding(requests)))

    def reasons(self, *requests):
        return [outcome.reason for outcome in self.fund(*requests)]

    def give(self, account, asset, amount):
        assert self.reasons(deposit(account, asset, amount, source="owner")) == [0]

    def send(self, *commands, time=0):
        """The full reports of orders."""
        self.execute(batch(*commands), time)
        return self.told

    def fills(self, trade_id):
        return [each for each in self.journal if (each.exec_type, each.trade_id) == (ExecType.TRADE, trade_id)]

    def bust_command(self, trade_id, cover=None):
        """The batch that a leader makes from its journal."""
        fills = self.fills(trade_id)
        last = {each.order_id: each for each in self.journal if each.exec_type != ExecType.TRADE_CANCEL}
        orders = [last[fill.order_id] for fill in fills if self.engine.level >= FAIR_BUSTS]
        return pack_bust(fills, cover, orders)

    def bust(self, trade_id, cover=None):
        return self.request(self.bust_command(trade_id, cover))

    def freeze(self, account, is_frozen=True):
        return self.request(pack_freeze(account, is_frozen=is_frozen)).reason

    def has(self, account, asset=USD):
        """(free, locked)"""
        balance = self.engine.balance(account, asset)
        return balance.free, balance.locked
