"""What a running program prints: exit codes, keys of JSON and of settings, and metrics, as things and their facts."""

import json
import re
import subprocess
import tomllib

import msgspec
from exchange_under_test import get, lines_of, must
from surface_of_code import commands

from matchengine.bot_testing.drill.report import DrillReport
from matchengine.cluster.processes import free_addresses
from matchengine.tools.chaos.report import ChaosReport

#: Each gets ``--json``, and the address of the node.
CALLS = """
instrument add ACME --tick 0.01 --lot 1
instrument add OLD --tick 0.01 --lot 1
instrument add ACME --tick 0.02 --lot 1
instrument change OLD --tick 0.05
instrument delist OLD
instrument set ACME --positions --maker-fee 1 --taker-fee 2 --low-price 1
account set 1 ACME --max-position 1000
access grant alice 1-2
submit ACME sell 50 10.00 --id 1
submit ACME buy 10 9.00 --id 2
submit ACME buy 5 10.00 --id 3 --account 2
submit ACME buy 5 9.001 --id 4
submit ACME buy 5 8.00 --id 5
submit ACME buy 5 --stop 11.00 --id six
reduce 2 1
replace 2 8 9.01
order 2
order six
order 99
cancel 5
cancel 99
cancel-all ACME buy --account 2
book ACME
book NONE
quote ACME buy 1
orders --once
executions --all
parties 1
instrument list
instrument status ACME
account show 1
access list
session close --name nobody
member list
cluster status
cluster upgrade --dry-run
"""
#: Each gets ``--json``.
OTHERS = """
access key 2
cert ca
cert client alice --role trader
cert show certs/alice
"""
PUBLIC_REQUESTS = "time exchangeInfo depth trades historicalTrades aggTrades avgPrice ticker/24hr ticker/price"
BUY = "symbol=ACME&side=BUY&type=LIMIT&timeInForce=GTC&quantity=2"
STOP = "belowType=STOP_LOSS&belowStopPrice=8"
SIGNED_REQUESTS = f"""
POST order {BUY}&price=10.00
POST order {BUY}&price=9.50&newClientOrderId=a
POST order {BUY}&price=9.501
GET order symbol=ACME&origClientOrderId=a
PUT order/amend/keepPriority symbol=ACME&origClientOrderId=a&newQty=1
POST order/cancelReplace {BUY}&price=9.40&cancelReplaceMode=STOP_ON_FAILURE&cancelOrigClientOrderId=a&newClientOrderId=c
GET openOrders symbol=ACME
DELETE order symbol=ACME&origClientOrderId=c
POST orderList/oco symbol=ACME&side=SELL&quantity=1&aboveType=LIMIT_MAKER&abovePrice=12&{STOP}
DELETE openOrders symbol=ACME
POST countdownCancelAll countdownTime=0
GET allOrders symbol=ACME
GET myTrades symbol=ACME
GET account
"""
#: For the venue of ``VENUE``; each gets ``--json``, and then ``--csv`` if it has that.
VENUE_CALLS = """
init stocks
apply money.toml --dry-run
asset add EUR --decimals 2
deposit 2 USD 100 --source bank --number 1
deposit 2 USD 999 --source bank --number 1
transfer 2 3 USD 10
withdraw 2 USD 5 --source bank --number 2
withdraw 2 USD 5 --source bank --number 3
withdraw post bank 2
withdraw 2 USD 1 --source bank --number 4
withdraw void bank 3
submit COIN sell 9 10.00 --id 1 --account 2
submit COIN buy --amount 20 --id 2
submit COIN buy 3 10.00 --id 3
submit COIN buy 1 --stop 9.00 --take-profit --id 4
submit COIN buy 9999 10.00 --id 5
replace 4 --stop 8.00
bust 1
bust 1 --covering-account 3
fees set 2 COIN --maker-fee -500 --taker-fee 0
fees set 3-4 COIN --taker-fee 100
fees set 2 COIN --taker-fee -1
fees show 2
fees clear 3-4 COIN --taker
asset list
asset status
balances --all-accounts
instrument status COIN
account import limits.csv
calendar set DAY COIN --phases "17:00 day-end"
calendar list
calendar show DAY --count 2
calendar release COIN
calendar assign ALWAYS COIN
calendar remove DAY
time show
time repair
orders --past
executions --all-accounts
trades COIN --past
trades COIN --candles 1m
movements --all-accounts
statement --account 2
actions
ranking 1-2
access keys --keys money-data/web-keys.json
cluster init
backup all.backup --journal
audit --node node1
archive --dir whole --once
account freeze 2
withdraw 2 USD 1 --source bank --number 5
account show 2
account unfreeze 2
cluster accept-loss
asset add YES --decimals 0
instrument add YES --tick 0.01 --lot 1 --base YES --quote USD --high-price 0.99 --closes-at 2199-03-01T18:00
instrument status YES
deposit 2 YES 3
submit YES sell 1 0.60 --id 6 --account 2
submit YES buy 1 0.60 --id 7
asset redeem YES 9999 USD --payer 3
asset redeem YES 1.00 USD --payer 3
account show 1
"""
#: By whose key, or ``-``.
VENUE_REQUESTS = """
- GET /markets
- GET /ranking
- GET /sapi/v1/system/status
alice GET /whoami
alice GET /positions
alice GET /sapi/v1/asset/tradeFee
alice GET account/commission symbol=COIN
alice GET account omitZeroBalances=true
alice GET myTrades symbol=COIN
alice GET rateLimit/order
alice POST order/oco symbol=COIN&side=BUY&quantity=1&price=9&stopPrice=12&listClientOrderId=both
alice GET orderList origClientOrderId=both
alice GET openOrderList
alice GET allOrderList
desk GET /operator/accounts
desk GET /operator/trades symbol=COIN
desk GET /operator/actions
desk POST /operator/asset asset=GOLD&decimals=0
desk POST /operator/instrument symbol=GOLD&base=GOLD&quote=USD&tick=0.01&lot=1
desk POST /operator/phase symbol=GOLD&phase=halted
desk POST /operator/block account=3&blocked=true
desk POST /operator/deposit account=1&asset=GOLD&amount=1&number=1
desk POST /operator/bust tradeId=2
desk POST /operator/key account=4&name=dora&requestId=0123456789abcdef
desk POST /operator/name account=4&name=dorothy
- GET ticker symbol=COIN
- GET ticker/tradingDay symbol=COIN
alice GET myFilters symbol=COIN
alice GET /sapi/v1/account/apiRestrictions
alice GET /sapi/v1/account/apiTradingStatus
alice GET /sapi/v1/account/info
alice GET /sapi/v1/account/status
alice GET /sapi/v1/asset/assetDetail
alice GET /sapi/v1/bnbBurn
alice GET /sapi/v1/capital/config/getall
alice GET /sapi/v1/margin/allAssets
alice POST /sapi/v1/asset/get-funding-asset
alice POST /sapi/v3/asset/getUserAsset
desk POST /operator/test/now
alice GET /orders symbol=COIN
alice GET /reports
alice GET /restrictions
desk GET /operator/nodes
desk POST /operator/withdraw account=1&asset=GOLD&amount=1&number=2
desk POST /operator/redeem asset=GOLD&price=1&currency=USD&payer=1
"""
#: For the venue of ``TEST_VENUE``; each gets ``--json``.
CONTROL_CALLS = """
test now
submit COIN buy 5 9.00 --id 1
test fill 1 2
test fill 99
test set-book COIN --bids 9.50 2 --asks 10.50 2
test move-price COIN 11.00
test halt COIN
test resume COIN
test advance --minutes 1
test inject dropped-streams
test recover
"""
CONTROL_REQUESTS = """
- GET exchangeInfo symbol=COIN
desk POST /operator/test/set-book symbol=COIN&bids=[[9,2]]&asks=[[12,2]]
desk POST /operator/test/advance seconds=30
desk POST /operator/test/halt symbol=NONE
desk POST /operator/revoke apiKey=key-of-alice
"""
VENUE = """\
[venue]
nodes = 1
port = 0
web = "127.0.0.1:0"
fix = "127.0.0.1:0"
ranking = "1-2"

[assets]
USD = { decimals = 2 }
COIN = { decimals = 0 }

[calendars.ALWAYS]
time_zone = "Asia/Tokyo"
phases = ["17:00 day-end"]

[calendars.NEW_YORK]
time_zone = "America/New_York"
phases = ["09:30 continuous", "15:50 closing-auction", "16:00 closed"]
holidays = [2199-12-25]
half_days = [2199-12-24]
half_day_phases = ["09:30 continuous", "13:00 closed"]

[instruments]
COIN = { base = "COIN", quote = "USD", maker_fee = -1000, taker_fee = 2500, fee_account = 9, calendar = "ALWAYS" }
STOCK = { calendar = "NEW_YORK" }

[accounts]
alice = { number = 1, funds = { USD = "1000" }, key = true, fix = true, limits = { max_orders = 50 } }
bob = { number = 2, funds = { COIN = "100" }, key = true }

[operators.desk]
"""
#: Its clock stands on a Friday, five minutes before the close.
TEST_VENUE = """\
[venue]
port = 0
web = "127.0.0.1:0"
strict = true
test = true
clock_start = 2199-01-04T10:55:00Z
clock_speed = 0

[assets]
USD = { decimals = 2 }
COIN = { decimals = 0 }

[calendars.SHORT_FRIDAY]
time_zone = "UTC"
phases = ["09:00 continuous", "17:00 closed", "fri: 09:00 continuous, 11:00 closed"]

[instruments]
COIN = { base = "COIN", quote = "USD", taker_fee = 2500, maker_fee = 1000, calendar = "SHORT_FRIDAY" }

[accounts]
alice = { number = 1, funds = { USD = "1000" }, key = { api_key = "key-of-alice", secret = "secret-of-alice" } }

[operators.desk]
"""
RECORDED_DAY = {
    "commands.csv": "seq,time,command,order_id,side,price,qty,origin\n1,34200.0,NEW,7,B,1000000,10,fill-in\n",
    "book.csv": "seq,ask_price_1,ask_qty_1,bid_price_1,bid_qty_1\n",
    "trades.csv": "seq,taker_id,maker_id,price,qty\n",
}


def keys(value, path=""):
    """The paths of all values in JSON, each with its type."""
    if isinstance(value, dict):
        return [found for key, each in value.items() for found in keys(each, f"{path}.{key}")]
    if isinstance(value, list):
        return [path] * bool(path) + [found for each in value for found in keys(each, path)]
    kind = {str: "text", bool: "bool", int: "number", float: "number"}.get(type(value))
    return [f"{path}:{kind}" if kind else path]


def flags_of(line):
    """The flags of the command that a line calls."""
    words = f"matchengine {line} "
    return [fact for command, facts in COMMANDS if words.startswith(f"{command} ") for fact in facts]


COMMANDS = list(commands())


def printed(exchange, lines):
    for line in filter(None, lines):
        flags = flags_of(line)
        more = " --json" * ("--json" in flags) + " --addresses @" * ("--addresses" in flags)
        done = exchange.run(line + more)
        yield line, [f"exit {done.code}", *(keys(lines_of(done)) if "--json" in flags and done.out else ())]
        if "--csv" in flags and (table := exchange.call(f"{line} --csv").out):
            yield line, [f"column {name}" for name in table.splitlines()[0].split(",")]


def start(exchange):
    observed = f"--metrics {exchange.metrics} --order-entry {exchange.order_entry} --log json"
    exchange.start_node(f"--id a --data-dir a --bootstrap {observed}")


def answers(exchange):
    """Of the commands that end at once, of the metrics port and of the web gateway."""
    start(exchange)
    yield from printed(exchange, (CALLS + OTHERS).split("\n"))
    settings = tomllib.loads(exchange.run("node --id a --data-dir a --print-config").out)
    yield "settings", list(settings)
    yield "log", list(json.loads((exchange.directory / "log").read_text().splitlines()[0]))
    (key,) = lines_of(exchange.run("access key 2 --json"))
    exchange.start_web()
    public = [f"GET {path} symbol=ACME" for path in (*PUBLIC_REQUESTS.split(), "ticker/bookTicker")]
    for line in (*public, *SIGNED_REQUESTS.strip().splitlines()):
        status, body = exchange.request(line, None if line in public else key)
        yield line, [f"status {status}", *keys(body)]
    yield from printed(exchange, ["session list"])  # with that of the gateway
    # Some have labels for each follower.
    follower = exchange.start(f"node --id b --data-dir b --address {exchange.follower}")
    exchange.until(lambda: exchange.call(f"member add b {exchange.follower}").code == 0, follower)
    yield from metrics(get(exchange.metrics, "/metrics")[1])


def metrics(text):
    for name, kind in re.findall(r"^# TYPE (matchengine_\w+) (\w+)", text, re.MULTILINE):
        samples = re.findall(rf"^{name}(?:_bucket|_total)?{{(.*)}}", text, re.MULTILINE)
        yield name, [kind, *(label for sample in samples for label in re.findall(r'(\w+)="', sample))]


def slow_answers(exchange):
    """Of the commands that follow feeds, or work for a while."""
    start(exchange)
    (exchange.directory / "day").mkdir()
    for name, text in RECORDED_DAY.items():
        (exchange.directory / "day" / name).write_text(text)
    lines = [
        "instrument add ACME --tick 0.01 --lot 1",
        "submit ACME sell 50 10.00 --id 1",
        "submit ACME buy 10 9.00 --id 2",
        "submit ACME buy 5 10.00 --id 3 --account 2",
        "archive ACME --dir archive --once",
        "replay day --format lobster --nodes 0",
    ]
    yield from printed(exchange, lines)
    for line in ("watch ACME", "watch ACME --by-order", "trades ACME --after 0"):
        process = exchange.start(f"{line} --json --addresses {exchange.address}", stdout=subprocess.PIPE)
        yield line, keys(json.loads(process.stdout.readline()))
    tracer = exchange.start(f"trace --count 1 --json --addresses {exchange.address}", stdout=subprocess.PIPE)
    exchange.until(lambda: exchange.call("cancel 99") and tracer.poll() is not None, exchange.node)
    yield "trace", keys(json.loads(tracer.stdout.readline()))
    yield from printed(exchange, ["market SIM --seconds 1"])
    exchange.node.terminate()
    exchange.node.wait()
    yield from printed(exchange, ["log show a --last 3"])
    for line in ("simulate --seed 1 --steps 500", "simulate --steps 500 --seconds 0.1 --workers 1"):
        # Only the outer keys: what is counted depends on the seed.
        yield line, list(json.loads(exchange.start(f"{line} --json", stdout=subprocess.PIPE).stdout.read()))
    # A run takes namespaces, and a minute.
    yield "chaos", fields(msgspec.inspect.type_info(ChaosReport))


def venue_answers(exchange):
    """Of ``up``, and of the commands and routes for money, calendars and the journal."""
    (exchange.directory / "money.toml").write_text(VENUE)
    (exchange.directory / "limits.csv").write_text("account,max_orders\n5,10\n")
    ready = exchange.up("money.toml")
    yield "up", keys(ready)
    yield from printed(exchange, VENUE_CALLS.split("\n"))
    yield from requested(exchange, ready, VENUE_REQUESTS)
    yield "drill", fields(msgspec.inspect.type_info(DrillReport))


def control_answers(exchange):
    """Of a strict test venue, of its controls, and of the metrics of an archive and of both gateways beside it."""
    (exchange.directory / "venue.toml").write_text(TEST_VENUE)
    ready = exchange.up("venue.toml")
    archive = exchange.start(f"archive --dir archive --probes {exchange.metrics} --addresses {exchange.address}")
    yield from printed(exchange, CONTROL_CALLS.split("\n"))
    yield from requested(exchange, ready, CONTROL_REQUESTS)
    yield from metrics_when_ready(exchange, archive, exchange.metrics)
    yield from gateway_metrics(exchange)


def gateway_metrics(exchange):
    must(exchange.run("access key 1"))
    for command in ("web", "fix --session ALICE=1"):
        listen, probes = free_addresses(2)
        gateway = exchange.start(f"{command} --listen {listen} --probes {probes} --addresses {exchange.address}")
        for name, facts in metrics_when_ready(exchange, gateway, probes):
            yield f"{name} of {command.split()[0]}", facts


def metrics_when_ready(exchange, process, probes):
    exchange.until(lambda: get(probes, "/readyz")[0] == 200, process)
    return metrics(get(probes, "/metrics")[1])


def requested(exchange, ready, lines):
    """Of the web gateway of ``up``, whose first line is ``ready``."""
    issued = {each["name"]: {"apiKey": each["key"], "secret": each["secret"]} for each in ready["keys"]}
    for who, line in (each.split(" ", 1) for each in lines.strip().splitlines()):
        status, body = exchange.request(line, issued.get(who))
        yield line, [f"status {status}", *keys(body)]


def fields(kind, path=""):
    inner = [fields(field.type, f"{path}.{field.encode_name}") for field in getattr(kind, "fields", ())]
    return [found for each in inner for found in each] or [path]
