"""Random orders, outages and edits of schedules: what may trade, and when.  Both books play each history."""

from collections import Counter
from datetime import UTC, datetime
from functools import cache
from random import Random

import pytest
from exchange_tools import BUY, LIMIT, MARKET, SELL, batch, listed, new, rules_batch, terms
from implementations import BUILDS
from random_histories import Batch, Restore
from told_events import difference, play

from matchengine.exchange.calendars import CalendarAction, pack_change
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.levels import NEWEST_LEVEL, SCHEDULED_UNCROSSINGS
from matchengine.exchange.types import A_DAY, FLOATING, ExecType, OrdType, Peg, Phase, Reason, Rule, TimeInForce
from matchengine.venue.trading_days import TradingDays, extensions

MINUTE, HOUR = A_DAY // 1440, A_DAY // 24
START = int(datetime(2027, 3, 8, tzinfo=UTC).timestamp()) * 10**9
#: So late may the uncrossing of a close be, as docs/reference/calendars.md says.
DELAY = 15 * MINUTE
#: Hours in UTC, with what begins then.  The last one ends the day.
SCHEDULES = (
    ((6, "pre-open"), (9, "continuous"), (15, "closing-auction"), (16, "closed")),
    ((4, "pre-open"), (7, "opening-auction"), (8, "continuous"), (11, "closing-auction"), (12, "closed")),
    ((10, "continuous"), (20, "closed")),
    ((1, "opening-auction"), (13, "continuous"), (22, "day-end")),
    ((17, "day-end"),),
)
PAUSES = (*4 * [MINUTE], 20 * MINUTE, HOUR, 3 * HOUR, 9 * HOUR, 23 * HOUR, A_DAY, 3 * A_DAY, 40 * A_DAY, 400 * A_DAY)
COMMANDED = (Phase.PRE_OPEN, Phase.OPENING_AUCTION, Phase.CLOSING_AUCTION, Phase.HALTED, *3 * [Phase.CONTINUOUS])
INSTRUMENTS = (1, 2)
SEEDS = range(12)

LATE_TRADE = "a DAY order has traded after its day"
TRADE_BY_EDIT = "an edit has made a trade"
TRADE_AT_NIGHT = "an outage has made a trade in a market that should be closed"
PHASE_LOST = "an edit of another day has changed a phase"


class History:
    """``faults`` counts the broken rules, and ``seen`` what has happened.  Each instrument has its own schedule."""

    def __init__(self, seed, level, has_calendars):
        self.chance, self.has_calendars = Random(seed), has_calendars
        self.pick = self.chance.choice
        self.engines = [listed(build(level=level, is_recorded=True), len(INSTRUMENTS)) for build in BUILDS.values()]
        self.engine, self.now, self.last_id = self.engines[0], START + 9 * HOUR, 0
        self.faults, self.seen = Counter(), Counter()
        #: By instrument: its schedule, its holidays as numbers of days, and the ids of the DAY orders of today.
        self.schedules, self.holidays, self.today = {}, {}, {number: set() for number in INSTRUMENTS}
        #: The DAY orders whose day has ended, with the last time at which the auction of their close may fill them.
        self.ended = {}
        for number in INSTRUMENTS:
            self.put(rules_batch((Rule.BAND, 2), (Rule.AUCTION_TIME, self.pick((5 * MINUTE, HOUR))), instrument=number))
            self.holidays[number] = set()
            self.schedule(number, self.any_schedule())
        for _ in range(60):
            self.pick((*3 * [self.send_orders], *3 * [self.wait], self.edit, self.edit, self.command))()
        for engine in self.engines:
            engine.check()
        self.play(Restore())

    def play(self, event):
        first, *others = (play(engine, event, 1) for engine in self.engines)
        assert not any(difference(first, other) for other in others)
        return first

    def put(self, packed):
        """Execute a batch, and return its fills."""
        reports = [*unpack_full_reports(self.play(Batch(packed, self.now, None))["full reports"])]
        fills = [each for each in reports if each.exec_type == ExecType.TRADE]
        for fill in fills:
            if fill.cl_ord_id in self.ended:
                is_in_close = fill.reason == Reason.AUCTION and self.now <= self.ended[fill.cl_ord_id]
                self.seen["closing fills"] += is_in_close
                self.faults[LATE_TRADE] += not is_in_close
        self.seen["fills"] += len(fills)
        return fills

    # --- what the schedules say, computed without the exchange -----------------------------

    def instants(self, number, since, days):
        today = since // A_DAY
        open_days = (day for day in range(today, today + days) if day not in self.holidays[number])
        return [(day * A_DAY + hour * HOUR, event) for day in open_days for hour, event in self.schedules[number]]

    def scheduled_phase(self, number):
        passed = [each for each in self.instants(number, self.now - 9 * A_DAY, 10) if each[0] <= self.now]
        return next(((time, event) for time, event in reversed(passed) if event != "day-end"), (0, "continuous"))

    def end_day(self, number, last_chance):
        self.ended |= dict.fromkeys(self.today[number], last_chance)
        self.today[number] = set()

    # --- events ----------------------------------------------------------------------------

    def send_orders(self):
        pick, number, records = self.pick, self.pick(INSTRUMENTS), []
        for _ in range(8):
            self.last_id += 1
            tif, side = pick((*3 * [TimeInForce.DAY], TimeInForce.GTC, TimeInForce.GTD)), pick((BUY, SELL))
            kind, more = pick(
                (
                    *5 * [(LIMIT, {})],
                    (MARKET, {}),
                    (OrdType.STOP_LIMIT, {"stop": self.chance.randint(98, 102)}),
                    (LIMIT, {"peg": Peg.MIDPOINT + FLOATING}),
                )
            )
            if tif == TimeInForce.GTD:
                more = {**more, "end": self.now + pick(PAUSES)}
            elif tif == TimeInForce.DAY:
                self.today[number].add(self.last_id)
            price = 0 if kind == MARKET else self.chance.randint(96, 104)
            order = new(self.last_id, side, pick((1, 2, 5)), price, tif=tif, kind=kind, instrument=number)
            records.append(terms(**more) + order if more else order)
        self.put(batch(*records))

    def wait(self):
        """No batch comes for a while, or until just after the next instant."""
        before, ahead = self.now, self.instants(self.pick(INSTRUMENTS), self.now, 9)
        in_time = next(time for time, _ in ahead if time > before) + self.pick((0, 1, MINUTE))
        self.now = self.pick((in_time, before + self.pick(PAUSES)))
        for number in INSTRUMENTS:
            for time, event in self.instants(number, before, 9):
                if before < time <= self.now and event in ("closed", "day-end"):
                    self.end_day(number, time + DELAY if event == "closed" else 0)
        fills = [
            fill for packed in (*extensions(self.engine.calendars, self.now), batch()) for fill in self.put(packed)
        ]
        for fill in fills:
            since, phase = self.scheduled_phase(fill.instrument)
            self.faults[TRADE_AT_NIGHT] += phase == "closed" and before < since < self.now - DELAY
        self.play(Restore())

    def command(self):
        self.put(rules_batch((Rule.PHASE, self.pick(COMMANDED)), instrument=self.pick(INSTRUMENTS)))

    def edit(self):
        number, today = self.pick(INSTRUMENTS), self.now // A_DAY
        scheduled, phase = self.scheduled_phase(number)[1], self.engine.rule(number, Rule.PHASE)
        if self.has_calendars:
            self.holidays[number] ^= {today + self.pick((0, 0, 1, 200))}
        self.faults[TRADE_BY_EDIT] += bool(
            self.schedule(number, self.pick((self.schedules[number], self.any_schedule())))
        )
        if not self.has_calendars or self.scheduled_phase(number)[1] == scheduled:
            self.faults[PHASE_LOST] += self.engine.rule(number, Rule.PHASE) != phase
        elif self.scheduled_phase(number)[1] == "closed":
            self.end_day(number, 0)

    def any_schedule(self):
        return self.pick(SCHEDULES if self.has_calendars else SCHEDULES[:3])

    def schedule(self, number, schedule):
        """Give an instrument a schedule; returns the fills that this has caused."""
        self.schedules[number] = schedule
        if not self.has_calendars:
            times = {Rule[f"{name}_AT"]: 0 for name in ("PRE_OPEN", "OPENING_AUCTION", "CLOSING_AUCTION")}
            times |= {Rule[f"{event.upper().replace('-', '_')}_AT"]: hour * HOUR for hour, event in schedule}
            return self.put(rules_batch(*times.items(), instrument=number))
        fields = {
            "phases": [f"{hour}:00 {event}" for hour, event in schedule],
            "weekdays": ["mon", "tue", "wed", "thu", "fri", "sat", "sun"],
            "holidays": [datetime.fromtimestamp(day * 86_400, UTC).date() for day in self.holidays[number]],
        }
        fills = self.put(TradingDays(fields).pack(CalendarAction.SET, f"C{number}", self.now))
        return fills + self.put(pack_change(CalendarAction.ASSIGN, f"C{number}", [number]))


@cache
def history(seed, level, has_calendars):
    return History(seed, level, has_calendars)


@pytest.mark.parametrize("has_calendars", [True, False], ids=["calendars", "daily times"])
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.ci
def test_neither_an_outage_nor_an_edit_makes_a_trade(seed, has_calendars):
    assert not +history(seed, NEWEST_LEVEL, has_calendars).faults


@pytest.mark.parametrize("has_calendars", [True, False], ids=["calendars", "daily times"])
@pytest.mark.ci
def test_a_close_that_comes_in_time_still_uncrosses(has_calendars):
    assert any(history(seed, NEWEST_LEVEL, has_calendars).seen["closing fills"] for seed in SEEDS)


@pytest.mark.parametrize(
    ("fault", "has_calendars"),
    [
        *((fault, True) for fault in (LATE_TRADE, TRADE_BY_EDIT, TRADE_AT_NIGHT, PHASE_LOST)),
        *((fault, False) for fault in (LATE_TRADE, TRADE_AT_NIGHT)),
    ],
)
def test_the_histories_find_the_faults_of_the_level_before(fault, has_calendars):
    assert any(history(seed, SCHEDULED_UNCROSSINGS - 1, has_calendars).faults[fault] for seed in SEEDS)
