"""Calendars from their definitions to the books, with a leader that does as a node's would."""

import re
import tomllib
from datetime import UTC, date, datetime, timedelta

import pytest
from exchange_tools import BUY, SELL, batch, cancel, instrument_batch, listed, new, reports, rules_batch, terms
from implementations import every_build
from tests.docs.page_blocks import run_by

from matchengine.exchange.calendars import CalendarAction, pack_change
from matchengine.exchange.codec import pack_batch
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.layout import KIND_TIME
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import MAX_INT64, ExecType, Listing, Phase, Reason, Rule, TimeInForce
from matchengine.venue.trading_days import EVENT_NAMES, TradingDays, extensions

SECOND = 10**9
DAY = TimeInForce.DAY
REPAIR = pack_batch(b"", KIND_TIME)
PLAIN = {"phases": ["08:00 pre-open", "09:00 continuous", "16:00 closing-auction", "16:10 closed"]}


def at(text):
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * SECOND


def shown(time):
    return f"{datetime.fromtimestamp(time // SECOND, UTC):%a %d %H:%M}"


class Venue:
    """Instrument n follows the n-th calendar.  Times are in UTC."""

    def __init__(self, start, *calendars, build=MatchingEngine):
        self.engine, self.now, self.ids = listed(build(is_recorded=True), len(calendars)), at(start), 0
        #: What has come about, as (time, instrument, phase or "expired").
        self.told = []
        for number, fields in enumerate(calendars, 1):
            assert self.set(f"C{number}", fields) == self.assign(f"C{number}", number) == []
        self.told.clear()

    def put(self, packed):
        answer = self.engine.execute(packed, self.now)
        self.told += [(shown(self.now), number, Phase(phase).name) for number, phase in self.engine.take_phases()]
        if notices := b"".join(self.engine.take_notices()):
            ended = [each for each in reports(notices) if each.exec_type == ExecType.EXPIRED]
            self.told += [(shown(self.now), each.instrument, "expired") for each in ended]
        return answer

    def set(self, name, fields):
        return reports(self.put(TradingDays(fields).pack(CalendarAction.SET, name, self.now)))

    def assign(self, name, *numbers):
        return reports(self.put(pack_change(CalendarAction.ASSIGN, name, numbers)))

    def order(self, side=BUY, price=90, **more):
        self.ids += 1
        return reports(self.put(batch(new(self.ids, side, 1, price, **{"tif": DAY, **more}))))[0]

    def lead_until(self, end):
        while True:
            for packed in extensions(self.engine.calendars, self.now):
                assert reports(self.put(packed)) == []
            if not 0 < self.engine.next_end() <= at(end):
                self.now = at(end)
                return
            self.now = self.engine.next_end()
            self.put(batch())

    def restart(self):
        state, snapshot = self.engine.state_hash(), [*self.engine.snapshot()]
        self.engine.restore(snapshot)
        assert self.engine.state_hash() == state

    def phase(self, number=1):
        return self.engine.rule(number, Rule.PHASE)

    def times(self, what, number=1):
        return [time for time, instrument, told in self.told if (instrument, told) == (number, what)]


def instants(start, count, **fields):
    timetable = Venue(start, fields).engine.calendars.timetables["C1"]
    return [f"{shown(time)} {EVENT_NAMES[event]}" for time, event in timetable.instants[:count]]


SYDNEY = {"time_zone": "Australia/Sydney", "phases": ["07:00 pre-open", "10:00 continuous", "16:00 closed"]}
TOKYO = {
    "time_zone": "Asia/Tokyo",
    "phases": ["09:00 continuous", "11:30 pre-open", "12:30 continuous", "15:30 closed"],
    "holidays": ["2027-11-03"],
}
NEW_YORK = {"time_zone": "America/New_York", "phases": ["09:30 continuous", "16:00 closed"]}


@every_build
@pytest.mark.parametrize(
    ("start", "closes"),
    [
        # Sydney's clocks go forward on Sunday the 3rd of October.
        (
            "2027-09-29T22:00",
            [
                ["Thu 30 06:00", "Fri 01 06:00", "Mon 04 05:00", "Tue 05 05:00", "Wed 06 05:00"],
                ["Thu 30 06:30", "Fri 01 06:30", "Mon 04 06:30", "Tue 05 06:30", "Wed 06 06:30"],
                ["Thu 30 20:00", "Fri 01 20:00", "Mon 04 20:00", "Tue 05 20:00", "Wed 06 20:00"],
            ],
        ),
        # Tokyo has a holiday on the 3rd of November, and New York's clocks go back on Sunday the 7th.
        (
            "2027-11-02T22:00",
            [
                ["Wed 03 05:00", "Thu 04 05:00", "Fri 05 05:00", "Mon 08 05:00", "Tue 09 05:00"],
                ["Thu 04 06:30", "Fri 05 06:30", "Mon 08 06:30", "Tue 09 06:30"],
                ["Wed 03 20:00", "Thu 04 20:00", "Fri 05 20:00", "Mon 08 21:00", "Tue 09 21:00"],
            ],
        ),
    ],
)
def test_a_week_in_sydney_tokyo_and_new_york(build, start, closes):
    """Every half hour, an open market trades a lot.  Its first order of a day is a DAY order that stays."""
    venue, traded = Venue(start, SYDNEY, TOKYO, NEW_YORK, build=build), dict.fromkeys((1, 2, 3), 0)
    for step in range(1, 7 * 48):
        venue.lead_until((datetime.fromisoformat(start) + timedelta(minutes=30 * step)).isoformat())
        if not step % 25:
            venue.restart()
        for number in traded:
            if venue.phase(number) == Phase.CLOSED:
                assert venue.order(instrument=number).reason
                assert traded[number] in (0, venue.engine.day_statistics(number).volume)
                traded[number] = 0
            elif venue.phase(number) == Phase.CONTINUOUS:
                if not traded[number]:
                    venue.order(instrument=number)
                venue.order(SELL, 100, instrument=number), venue.order(BUY, 100, instrument=number)
                traded[number] += 1
                # Also behind midnight UTC in Sydney's summer, and behind Tokyo's break.
                assert venue.engine.day_statistics(number).volume == traded[number]
                assert venue.engine.depth(number, 5) == ([(90, 1, 1)], [])
    assert [venue.times("CLOSED", number) for number in traded] == closes
    assert [venue.times("expired", number) for number in traded] == closes


def test_the_file_of_the_manual_has_a_holiday_and_a_half_day():
    block, _ = run_by(__file__, "docs/reference/calendars.md")
    assert instants("2027-11-24T20:55", 6, **tomllib.loads(block.text)) == [
        *("Wed 24 21:00 closed", "Fri 26 11:30 pre-open", "Fri 26 14:30 continuous"),
        *("Fri 26 17:50 closing-auction", "Fri 26 18:00 closed", "Mon 29 11:30 pre-open"),
    ]


@pytest.mark.parametrize(
    ("start", "expected"),
    [
        ("2027-01-10", ["Sun 10 22:00 pre-open", "Sun 10 23:00 continuous", "Mon 11 22:00 closed"]),
        ("2027-01-18", ["Mon 18 19:30 closed", "Mon 18 22:45 pre-open", "Mon 18 23:00 continuous"]),
        ("2027-03-26", ["Fri 26 13:15 closed", "Sun 28 21:00 pre-open"]),
        ("2027-11-26", ["Fri 26 18:45 closed"]),
        ("2027-12-23", ["Thu 23 22:00 closed", "Mon 27 10:45 pre-open", "Mon 27 11:00 continuous"]),
    ],
)
def test_the_futures_of_the_manual_have_three_early_closes_and_a_late_opening(start, expected):
    _, block = run_by(__file__, "docs/reference/calendars.md")
    assert instants(start, len(expected), **tomllib.loads(block.text)) == expected


def test_a_date_and_a_holiday_take_precedence_over_a_weekday():
    short = ["fri sat: 09:00 continuous, 13:00 closed", "2027-01-15: 09:00 continuous, 11:00 closed"]
    days = {
        "holidays": ["2027-01-22"],
        "half_days": ["2027-01-23"],
        "half_day_phases": ["9:00 pre-open", "10:00 closed"],
    }
    found = instants("2027-01-08", 99, phases=[*PLAIN["phases"], *short], weekdays=["thu", "fri"], **days)
    assert [each.removesuffix(" closed") for each in found if each.endswith("closed")][:7] == [
        *("Fri 08 13:00", "Sat 09 13:00", "Thu 14 16:10", "Fri 15 11:00", "Sat 16 13:00", "Thu 21 16:10"),
        "Sat 23 10:00",
    ]


def test_equal_special_days_have_one_spelling():
    typed = [
        "2027-05-03, Friday : 9:00 Continuous,13:00 closed",
        *PLAIN["phases"],
        "mon:09:00 continuous, 13:00 closed",
    ]
    fields = TradingDays({"phases": typed}).fields()
    assert fields["phases"] == [*PLAIN["phases"], "mon fri 2027-05-03: 09:00 continuous, 13:00 closed"]
    assert TradingDays(fields).fields() == fields


def test_a_day_has_the_date_on_which_it_ends():
    night = ["17:00 continuous", "16:00 closed"]
    assert instants("2027-01-02", 2, phases=night) == ["Sun 03 17:00 continuous", "Mon 04 16:00 closed"]
    assert instants("2027-01-02", 1, phases=night, holidays=["2027-01-04"]) == ["Mon 04 17:00 continuous"]
    late = ["09:00 continuous", "00:00 closed"]
    assert instants("2027-01-08T12:00", 2, phases=late) == ["Sat 09 00:00 closed", "Mon 11 09:00 continuous"]


def test_a_time_that_is_skipped_is_the_jump_and_one_that_repeats_is_the_first():
    zone = {"time_zone": "America/New_York", "phases": ["01:30 pre-open", "02:30 continuous", "03:10 day-end"]}
    spring = ["Sun 14 06:30 pre-open", "Sun 14 07:00 continuous", "Sun 14 07:10 day-end"]
    assert instants("2027-03-14", 3, **zone) == spring
    assert instants("2027-11-07", 2, **zone) == ["Sun 07 05:30 pre-open", "Sun 07 07:30 continuous"]


@pytest.mark.parametrize("phases", [["17:00 day-end"], ["17:00 continuous", "17:00 closed"]])
def test_a_market_that_stays_open_ends_its_day_at_a_local_hour(phases):
    venue = Venue("2027-01-04T23:00", {"time_zone": "America/New_York", "phases": phases})
    venue.order(), venue.order(tif=TimeInForce.GTC), venue.order(SELL, 95), venue.order(BUY, 95)
    venue.lead_until("2027-01-05T21:59")
    venue.put(batch())
    assert (venue.engine.totals()[0], venue.engine.day_statistics(1).volume) == (2, 1)
    venue.lead_until("2027-01-05T22:00")
    assert (venue.engine.totals()[0], venue.engine.day_statistics(1).volume, venue.phase()) == (1, 0, Phase.CONTINUOUS)


def test_the_leader_keeps_a_calendar_going_with_a_batch_a_week(monkeypatch):
    venue, made, pack = Venue("2027-01-04", PLAIN), [], TradingDays.pack
    monkeypatch.setattr(TradingDays, "pack", lambda *arguments: made.append(1) or pack(*arguments))
    venue.lead_until("2027-03-29")
    assert (len(venue.times("CLOSED")), len(made)) == (60, 11)


@pytest.mark.parametrize("back", ["2027-01-05T08:30", "2027-06-01T08:30"])
def test_a_day_that_ended_without_a_leader_ends_before_the_next_order(back):
    venue = Venue("2027-01-04T12:00", PLAIN)
    venue.order()
    venue.now = at(back)
    venue.lead_until(back)
    assert (len(venue.times("expired")), venue.phase()) == (1, Phase.PRE_OPEN)


@every_build
def test_what_a_calendar_causes_comes_as_notices_of_the_next_batch(build):
    venue = Venue("2027-01-04T08:30", PLAIN, build=build)
    venue.order(BUY, 100), venue.order(SELL, 100)
    engine = venue.engine
    execution = engine.begin_few(batch(new(9, BUY, 1, 90)), at("2027-01-04T09:00"), None, 5)
    while (answer := execution.step()) is None:
        pass
    assert [each.cl_ord_id for each in reports(b"".join(answer))] == [9]
    assert [each.exec_type for each in reports(b"".join(engine.take_notices()))] == [ExecType.TRADE] * 2
    full = [(each.cl_ord_id, each.index) for each in unpack_full_reports(b"".join(engine.take_full_reports()))]
    assert (full, engine.take_sequences()) == ([(1, 5), (2, 5), (9, 5)], [(1, 2, 5)])


def test_a_halt_outlasts_the_calendar_and_its_day_ends():
    venue = Venue("2027-01-04T12:00", PLAIN)
    venue.order()
    venue.put(rules_batch((Rule.PHASE, Phase.HALTED)))
    venue.lead_until("2027-01-05T12:00")
    assert (venue.times("expired"), venue.phase()) == (["Mon 04 16:10"], Phase.HALTED)


def test_only_a_change_brings_the_phase_of_now():
    venue = Venue("2027-01-04T12:00", PLAIN)
    venue.put(rules_batch((Rule.PHASE, Phase.PRE_OPEN)))
    state = venue.engine.state_hash()
    venue.set("C1", {"phases": [" 8:00  Pre_Open", *PLAIN["phases"][1:]], "time_zone": "UTC"}), venue.assign("C1", 1)
    assert venue.engine.state_hash() == state
    venue.set("C1", {**PLAIN, "holidays": ["2027-01-04"]})
    assert venue.phase() == Phase.CLOSED


def collecting(build, start):
    """A venue whose book has a crossed pair of DAY orders, and one of GTC orders."""
    venue = Venue(start, PLAIN, build=build)
    for tif in (DAY, TimeInForce.GTC):
        venue.order(BUY, 100, tif=tif), venue.order(SELL, 100, tif=tif)
    return venue


@every_build
@pytest.mark.parametrize(
    ("back", "phase", "open_orders", "trades"),
    [
        ("2027-01-04T16:25:00", Phase.CLOSED, 0, 2),
        ("2027-01-04T16:25:01", Phase.CLOSED, 2, 0),
        ("2027-01-05T08:30", Phase.PRE_OPEN, 2, 0),
        ("2027-01-05T12:00", Phase.CONTINUOUS, 0, 1),
        # The instants in the log end during a closing auction.
        ("2027-06-05T12:00", Phase.CLOSED, 2, 0),
    ],
)
def test_an_outage_spans_the_closing_auction(build, back, phase, open_orders, trades):
    venue = collecting(build, "2027-01-04T16:05")
    venue.now = at(back)
    venue.put(batch())
    venue.lead_until(back)
    venue.restart()
    assert (venue.phase(), venue.engine.totals()) == (phase, (open_orders, 4, trades))


@every_build
def test_a_close_in_the_pre_open_leaves_the_crossed_book_for_the_next_opening(build):
    venue = collecting(build, "2027-01-04T08:30")
    venue.put(rules_batch((Rule.PHASE, Phase.CLOSED)))
    venue.restart()
    assert venue.engine.totals() == (2, 4, 0)
    venue.lead_until("2027-01-04T09:00")
    assert venue.engine.totals() == (0, 4, 1)


@every_build
def test_a_change_opens_an_instrument_only_if_nothing_trades(build):
    venue = collecting(build, "2027-01-04T08:30")
    earlier = {"phases": ["08:15 continuous", "16:10 closed"]}
    steps = (({**PLAIN, "holidays": ["2027-01-04"]}, Phase.CLOSED), (earlier, Phase.PRE_OPEN), (PLAIN, Phase.PRE_OPEN))
    for fields, phase in steps:
        venue.set("C1", fields)
        assert (venue.phase(), venue.engine.totals()) == (phase, (2, 4, 0))
    venue.put(batch(cancel(4)))
    venue.set("C1", earlier)
    assert venue.phase() == Phase.CONTINUOUS


def test_another_calendar_with_the_same_phase_of_now_leaves_the_phase_of_an_operator():
    venue = Venue("2027-01-04T15:00", PLAIN, NEW_YORK)
    venue.put(rules_batch((Rule.PHASE, Phase.OPENING_AUCTION)))
    venue.assign("C2", 1)
    assert venue.phase() == Phase.OPENING_AUCTION


def test_a_calendar_takes_the_place_of_daily_times_until_it_is_released():
    venue, daily = Venue("2027-01-04T12:00", PLAIN), rules_batch((Rule.CLOSED_AT, 13 * 3600 * SECOND))
    assert reports(venue.put(daily))[0].reason == Reason.INVALID_RULE
    assert venue.assign("", 1) == reports(venue.put(daily)) == venue.assign("C1", 1) == []
    venue.lead_until("2027-01-04T20:00")
    assert venue.times("CLOSED") == ["Mon 04 16:10"]


def test_a_changed_instrument_keeps_its_calendar_and_a_delisted_one_does_not():
    venue, removal = Venue("2027-01-04T12:00", PLAIN), pack_change(CalendarAction.REMOVE, "C1")
    venue.put(instrument_batch(b"S1", 3, reserved=Listing.CHANGE))
    venue.restart()
    venue.lead_until("2027-01-04T20:00")
    assert venue.phase(2) == Phase.CLOSED
    refused = [*reports(venue.put(removal)), *venue.assign("C1", 1), *venue.assign("C1", 3), *venue.assign("C2", 2)]
    names = [Reason(each.reason).name for each in refused]
    assert names == ["INVALID_RULE", "INSTRUMENT_DELISTED", "UNKNOWN_INSTRUMENT", "INVALID_RULE"]
    venue.put(instrument_batch(b"S1", reserved=Listing.DELIST))
    assert (reports(venue.put(removal)), venue.engine.next_end()) == ([], 0)


def test_instants_of_another_definition_or_of_a_wrong_time_are_refused():
    venue = Venue("2027-01-04T12:00", PLAIN)
    for fields, now in ((NEW_YORK, venue.now), (PLAIN, at("2028-01-04"))):
        assert reports(venue.put(TradingDays(fields).pack(CalendarAction.EXTEND, "C1", now)))[0].reason
    assert shown(venue.engine.next_end()) == "Mon 04 16:00"


def test_a_damaged_batch_is_refused_or_leaves_a_state_that_can_be_restored():
    whole = TradingDays({"phases": ["17:00 day-end"], "weekdays": ["mon"]}).pack(
        CalendarAction.SET, "C1", at("2027-01-04")
    )
    venue = Venue("2027-01-04", PLAIN)
    for place in range(2, len(whole)):
        assert reports(venue.put(whole[:place]))[0].reason == Reason.MALFORMED_BATCH
        venue.put(whole[:place] + bytes([whole[place] ^ 0x81]) + whole[place + 1 :])
        extensions(venue.engine.calendars, at("2028-01-04"))
        venue.restart()


def test_nothing_of_it_exists_below_level_7():
    engine = MatchingEngine(level=6)
    engine.execute(batch(), 9)
    for packed in (REPAIR, TradingDays(PLAIN).pack(CalendarAction.SET, "C1", 5)):
        assert (reports(engine.execute(packed, 5))[0].reason, engine.time) == (Reason.MALFORMED_BATCH, 9)


SHORT = "09:00 continuous, 13:00 closed"
LONG = ", ".join(f"10:{minute:02}:01 opening-auction" for minute in range(31))


def special(*entries):
    return {"phases": [*PLAIN["phases"], *entries]}


def dates(first, end):
    return " ".join(str(date(2027, 1, 1) + timedelta(days=number)) for number in range(first, end))


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"timezone": "UTC"}, "timezone: a calendar has no such field"),
        ({"time_zone": "Sydney"}, "time_zone: 'Sydney' is not a time zone"),
        ({"time_zone": "../etc"}, "time_zone: '../etc' is not a time zone"),
        ({"time_zone": ""}, "time_zone: '' is not a time zone of the IANA database"),
        ({"time_zone": False}, "time_zone: 'False' is not a time zone"),
        (special("fr: 9:00 continuous, 13:00 closed"), "phases: 'fr' is not a date or a weekday"),
        (special("fri 9:00 continuous, 13:00 closed"), "phases: '9' is not a date or a weekday, as in"),
        (special(": 9:00 continuous, 13:00 closed"), "phases: '' is not a date or a weekday"),
        (special("fri: 9:00 continuous"), "phases: on fri: '09:00 continuous' is the last one"),
        (special("fri: 13:00 closed"), "phases: on fri: '13:00 closed' is the only one"),
        (special("fri: 13:00 day-end"), "phases: '13:00 day-end' alone does not open the market"),
        (special(f"fri: {SHORT}", "fri: 9:00 pre-open, 13:00 closed"), "phases: fri is in two entries"),
        ({"phases": [f"fri: {SHORT}"]}, "phases: none is given"),
        ({**special(f"2027-02-03: {SHORT}"), "holidays": ["2027-02-03"]}, "holidays: 2027-02-03 has its own entry"),
        (special(f"{dates(0, 600)}: {SHORT}", f"{dates(600, 1001)}: {SHORT}"), "name more than 1000 days"),
        (
            special(*(f"{dates(n, n + 1)}: {LONG}, 20:{n // 2:02}:{n % 2:02} closed" for n in range(100))),
            "limit of 65535",
        ),
        ({"weekdays": "mon"}, "weekdays: 'mon' is not a list"),
        ({"weekdays": ["mo"]}, "weekdays: 'mo' is not one of mon, tue"),
        ({"holidays": ["2027-02-30"]}, "holidays: '2027-02-30' is not a date"),
        ({"holidays": ["2027-02-03"] * 1001}, "holidays: 1001 entries are above the limit of 1000"),
        ({"phases": []}, "phases: none is given"),
        ({"phases": ["25:00 closed"]}, "phases: '25:00 closed' is not a time from 00:00 to 24:00"),
        ({"phases": ["09:00 halted"]}, "phases: '09:00 halted' names none of pre-open"),
        ({"phases": ["09:00 continuous"]}, "phases: '09:00 continuous' is the last one"),
        ({"phases": ["09:00 closed"]}, "the market never opens"),
        ({"phases": ["11:00 closed", "12:00 continuous", "15:00 closed"]}, "a break is 'pre-open'"),
        ({"phases": ["10:00 pre-open", "09:00 continuous", "15:00 closed"]}, "'10:00 pre-open' is out of order"),
        ({"half_days": ["2027-02-03"]}, "half_day_phases: none is given"),
        ({"half_day_phases": ["12:00 day-end"]}, "half_day_phases: '12:00 day-end' alone does not open"),
        ({"phases": ["17:00 day-end"], "half_day_phases": PLAIN["phases"]}, "does not open the market after"),
        (
            {"half_days": ["2027-02-03"], "holidays": ["2027-02-03"], "half_day_phases": PLAIN["phases"]},
            "half_days: 2027-02-03 is among the holidays",
        ),
    ],
)
def test_a_mistake_is_named(fields, words):
    with pytest.raises(ValueError, match=re.escape(words)):
        TradingDays({**PLAIN, **fields})


@every_build
@pytest.mark.parametrize("wrong", [at("2027-01-05T11:00"), at("2028-01-04T11:00"), MAX_INT64])
def test_time_works_again_after_a_repair(build, wrong):
    venue = Venue("2027-01-04T11:00", PLAIN, build=build)
    hour = terms(end=at("2027-01-04T13:00"))
    venue.put(batch(hour, new(90, BUY, 1, 90, tif=TimeInForce.GTD)))
    venue.now = wrong
    for packed in extensions(venue.engine.calendars, wrong):
        venue.put(packed)
    venue.put(rules_batch((Rule.PHASE, Phase.CONTINUOUS)))
    venue.order(tif=TimeInForce.GTC)
    venue.now = at("2027-01-04T12:00")
    assert (reports(venue.put(REPAIR)), venue.engine.time) == ([], venue.now)
    venue.restart()
    venue.lead_until("2027-01-04T12:00")
    assert (venue.engine.order(1, 90), venue.phase()) == (None, Phase.CONTINUOUS)
    venue.told.clear()
    venue.put(batch(hour, new(91, BUY, 1, 90, tif=TimeInForce.GTD)))
    venue.order()
    venue.lead_until("2027-01-04T20:00")
    assert (venue.times("expired"), venue.engine.totals()[0]) == (["Mon 04 13:00", "Mon 04 16:10"], 1)


def test_a_repair_without_a_stamp_changes_nothing():
    venue = Venue("2027-01-04T11:00", PLAIN)
    venue.engine.execute(REPAIR, 0)
    assert (venue.engine.time, shown(venue.engine.next_end())) == (venue.now, "Mon 04 16:00")


@every_build
def test_no_calendar_opens_a_market_after_its_closing_time(build):
    venue = Venue("2027-01-04T08:30", PLAIN, build=build)
    venue.put(rules_batch((Rule.CLOSES_AT, at("2027-01-04T09:01"))))
    venue.order(BUY, tif=TimeInForce.GTC)
    venue.order(SELL, tif=TimeInForce.GTC)
    # The opening was due before the closing time, but there was no leader.
    venue.now = at("2027-01-04T09:02")
    venue.put(batch())
    venue.lead_until("2027-01-06T12:00")
    assert venue.told == [("Mon 04 09:02", 1, "HALTED")]
    assert venue.engine.totals() == (0, 2, 0)
    assert venue.order().reason == Reason.PAST_CLOSING_TIME
