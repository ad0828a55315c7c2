"""Starts every 20 minutes, and fails unless its files and its database have the market's dates."""

import os
import sqlite3
import time
from pathlib import Path

PERIOD_S = 1200


def ages_of(name):
    return {round(time.time() - each) for each in (Path(name).stat().st_mtime, Path(name).lstat().st_ctime)}


def value_of(expression):
    return database.execute("select " + expression).fetchone()[0]


database = sqlite3.connect("database", isolation_level=None)
database.execute("pragma trusted_schema = off")
database.execute("create table if not exists runs (at default current_timestamp, day default (date('now')))")
database.execute("create index if not exists days on runs (date(at))")
run = value_of("count(*) from runs")

assert os.scandir in os.supports_fd
assert os.path.getmtime("settings") == 1_750_000_000
if run:
    for name in ("log", "replaced", "touched", "database"):
        assert ages_of(name) == {PERIOD_S - 100}, name
    assert ages_of("last") == {PERIOD_S - 200}
    assert ages_of(f"directory{run - 1}") == {PERIOD_S}
    assert os.path.getmtime("dated") == 5
    assert [round(time.time() - each.stat().st_mtime) for each in os.scandir() if each.name == "last"] == [1000]

with open("log", "a") as log:
    time.sleep(100)
    log.write("line")
Path("new").write_text("state")
os.replace("new", "replaced")
Path("touched").touch()
Path("dated").touch()
os.utime("dated", (5, 5))
os.mkdir(f"directory{run}")
database.execute("insert into runs default values")
assert [round(time.time() - each.stat().st_mtime) for each in os.scandir() if each.name == "log"] == [0]

for age_s in (50, 100):
    time.sleep(50)
    assert value_of("strftime('%s', 'NOW') - strftime('%s', max(at)) from runs") == age_s
    assert value_of("datetime()") == time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime())
assert value_of("max(day) from runs") == value_of("current_date") == "2024-03-01"
assert value_of("date('now', '-1 day')") == "2024-02-29"
assert value_of("date(null)") is None
Path("last").write_text("state")
print("dates are right in run", run)
