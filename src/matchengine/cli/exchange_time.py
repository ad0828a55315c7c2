"""``matchengine time``: the time of the exchange, and its repair."""

from datetime import UTC, datetime, timedelta

from cyclopts import App

from matchengine.cli.calls import with_client, with_reader
from matchengine.cli.exits import Exit
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls
from matchengine.cli.show import to_json
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

app = App(name="time", help="Show or repair the exchange's time.", result_action="return_value")


@app.command
def show(*, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show how far the exchange's time is ahead of the nodes' clocks.

    Example: `matchengine time show`

    The exit code is 1 if it is more than a second ahead. The time of an idle exchange lags behind the clocks, which is
    harmless.
    """
    found = with_reader(addresses, tls, ExchangeReader.exchange_time)
    if json:
        print(to_json(found))
    else:
        print(f"exchange  {_moment(found.exchange_time)}\nclocks    {_moment(found.cluster_time)}")
        remedy = f"ahead by {_length(found.ahead)}; `matchengine time repair` sets it back"
        print(f"the exchange's time is {remedy if found.ahead else 'not ahead'}")
    return Exit.FAILED if found.ahead else Exit.OK


@app.command
def repair(*, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Reset the exchange's time to the nodes' clocks if it is ahead of them.

    Example: `matchengine time repair`

    Correct the nodes' clocks first. Expired orders stay expired, and reports keep their timestamps. If the exchange's
    time is not ahead, nothing changes.
    """
    set_back = with_client(addresses, tls, ExchangeClient.repair_time, name="time")
    if json:
        print(f'{{"set_back": {set_back}}}')
    elif set_back:
        print(f"the exchange's time was set back by {_length(set_back)}")
    else:
        print("the exchange's time is not ahead of the nodes' clocks; nothing was changed")
    return Exit.OK


def _moment(time_ns: int) -> str:
    return f"{datetime.fromtimestamp(time_ns // 10**9, UTC):%Y-%m-%dT%H:%M:%SZ}" if time_ns else "none yet"


def _length(length_ns: int) -> str:
    return str(timedelta(seconds=round(length_ns / 1e9)))
