"""What a release stores of markets that a program opens: listings with assets, groups of fundings, median prices."""

from exchange_under_test import TIMEOUT_S, Exchange, lines_of, must
from stored_answers import END_OF_READING
from stored_venue import stop_and_audit

from matchengine import FundingError, fundings
from matchengine.sync import ExchangeClient, ExchangeReader

NODE = "--id a --data-dir markets --profile fast"


def list_market(client, symbol):
    return client.add_instrument(symbol, "0.01", "1", base=symbol, quote="USD")


def buy_shares(client, symbol, price):
    """The outcomes of a group in which account 1 gets ten shares and pays for them.  A second call repeats it."""
    source = f"{symbol}-{price}"
    group = [
        fundings.deposit(1, symbol, "10", source=source, number=1),
        fundings.transfer(1, 2, "USD", price, source=source, number=2),
    ]
    try:
        outcomes = client.fund(group, all_or_nothing=True)
    except FundingError as error:
        outcomes = error.outcomes
    return [[each.reason, each.repeated] for each in outcomes]


def open_market(exchange, client, symbol):
    client.add_asset(symbol, 0)
    list_market(client, symbol)
    assert buy_shares(client, symbol, "10")[0] == ["", False]
    assert buy_shares(client, symbol, "999")[0] == ["NOT_ATTEMPTED", False]
    for price in ("0.40", "0.50", "0.90"):
        must(exchange.call(f"submit {symbol} sell 1 {price}"))
        must(exchange.call(f"submit {symbol} buy 1 {price} --account 2"))


def write(folder):
    with Exchange(folder) as exchange:
        exchange.start_node(f"{NODE} --bootstrap")
        client = exchange.enter_context(ExchangeClient(exchange.address, timeout_s=TIMEOUT_S))
        client.add_asset("USD", 2)
        client.deposit(1, "USD", "100")
        open_market(exchange, client, "SNAPSHOT")
        must(exchange.run("raftadmin @ snapshot"))
        open_market(exchange, client, "LOG")


def directory_with_markets(exchange):
    """Each repetition gets its first outcome, although the account could now pay for the refused groups."""
    exchange.start_node(NODE)
    yield END_OF_READING, exchange
    with (
        ExchangeClient(exchange.address, timeout_s=TIMEOUT_S) as client,
        ExchangeReader(exchange.address, timeout_s=TIMEOUT_S) as reader,
    ):
        client.deposit(1, "USD", "5000")
        for symbol in ("SNAPSHOT", "LOG"):
            yield f"listing of {symbol} is repeated", list_market(client, symbol).repeated
            yield f"executed group of {symbol}", buy_shares(client, symbol, "10")
            yield f"refused group of {symbol}", buy_shares(client, symbol, "999")
            yield f"median price of {symbol}", reader.instrument_status(symbol, with_median=True).median_price
    yield "balances", lines_of(must(exchange.call("balances --all-accounts --json")))
    stop_and_audit(exchange, "markets")


KINDS = {"directory with a program's markets": directory_with_markets}
