"""Which order a command sends."""

import pytest

from matchengine.cli.main import main
from matchengine.exchange.client_ids import number_of
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader


@pytest.fixture
def sent(monkeypatch):
    """The commands that a client would send."""
    found = []

    async def take(_client, commands):
        found.extend(commands)
        return []

    async def enter(client):
        return client

    async def leave(_client, *_error):
        pass

    async def find(_reader, **_ids):
        return pb.OrderResponse(found=True, symbol="ACME", cl_ord_id=1)

    monkeypatch.setattr(ExchangeReader, "order", find)
    monkeypatch.setattr(ExchangeClient, "send", take)
    monkeypatch.setattr(ExchangeClient, "__aenter__", enter)
    monkeypatch.setattr(ExchangeClient, "__aexit__", leave)
    return found


@pytest.mark.parametrize(
    ("options", "kind", "time_in_force"),
    [
        ("", pb.ORD_TYPE_MARKET, pb.TIME_IN_FORCE_IOC),
        ("--tif fok", pb.ORD_TYPE_MARKET, pb.TIME_IN_FORCE_FOK),
        ("--tif close", pb.ORD_TYPE_MARKET, pb.TIME_IN_FORCE_AT_THE_CLOSE),
        ("--stop 9", pb.ORD_TYPE_STOP, pb.TIME_IN_FORCE_GTC),
        ("--stop 9 --tif day", pb.ORD_TYPE_STOP, pb.TIME_IN_FORCE_DAY),
        ("--price 9 --tif fok", pb.ORD_TYPE_LIMIT, pb.TIME_IN_FORCE_FOK),
    ],
)
def test_an_order_has_the_time_in_force_that_was_asked_for(sent, options, kind, time_in_force):
    assert main(["submit", "ACME", "sell", "5", *options.split()]) == 0
    (command,) = sent
    assert (command.new_order.ord_type, command.new_order.time_in_force) == (kind, time_in_force)


@pytest.mark.parametrize("choice", ["allowed", "cancel-newest", "cancel-oldest", "cancel-both", "decrement"])
def test_orders_and_changes_prevent_self_trades(sent, choice):
    assert main(["submit", "ACME", "sell", "5", "9", "--self-trade", choice]) == 0
    assert main(["replace", "1", "--price", "8", "--self-trade", choice]) == 0
    wanted = pb.SelfTrade.Value(f"SELF_TRADE_{choice.upper().replace('-', '_')}")
    assert (sent[0].new_order.self_trade, sent[1].replace.self_trade) == (wanted, wanted)


def test_orders_take_profits_wait_for_activation_and_spend_amounts(sent):
    for options in ("5 --stop 9 --take-profit", "5 --trail 1% --activation 8", "--amount 70"):
        assert main(["submit", "ACME", "sell", *options.split()]) == 0
    assert main(["replace", "1", "--stop", "6"]) == 0
    orders = [(each.new_order.take_profit, each.new_order.activation_price, each.new_order.amount) for each in sent]
    assert orders[:3] == [(True, "", ""), (False, "8", ""), (False, "", "70")]
    assert (sent[2].new_order.quantity, sent[3].replace.stop_price, sent[3].replace.price) == ("", "6", "")


def test_an_order_by_amount_can_have_a_limit(sent):
    assert main(["submit", "ACME", "buy", "--amount", "70", "--price", "9", "--tif", "ioc"]) == 0
    order = sent[0].new_order
    assert (order.ord_type, order.quantity, order.amount, order.price) == (pb.ORD_TYPE_LIMIT, "", "70", "9")


def test_only_an_order_with_futures_terms_has_them(sent):
    """A cluster below their level rejects even empty ones."""
    for options in ("5", "5 --reduce-only", "--stop 9 --close-position --by-mark --position-side long"):
        assert main(["submit", "ACME", "sell", *options.split()]) == 0
    assert [command.futures if command.HasField("futures") else None for command in sent] == [
        None,
        pb.FuturesTerms(reduce_only=True),
        pb.FuturesTerms(close_position=True, by_mark=True, position_side=pb.POSITION_SIDE_LONG),
    ]


def test_a_change_may_be_post_only(sent):
    assert main(["replace", "1", "--price", "8"]) == main(["replace", "1", "--price", "8", "--post-only"]) == 0
    assert [command.replace.post_only for command in sent] == [False, True]


def test_an_order_until_a_time_has_no_other_time_in_force(sent, capsys):
    assert main(["submit", "ACME", "sell", "5", "9", "--until", "2050-01-01", "--tif", "fok"]) == 2
    assert "--until" in capsys.readouterr().err
    assert sent == []


@pytest.mark.parametrize("until", ["1969-12-31", "2262-04-12", "9999-12-31"])
def test_a_time_that_the_exchange_does_not_know_is_refused_by_name(sent, capsys, until):
    assert main(["submit", "ACME", "sell", "5", "9", "--until", until]) == 2
    assert f"--until {until}" in capsys.readouterr().err
    assert sent == []


@pytest.mark.parametrize("name", [17, 2**64 - 1, "entry-1", "007", "1.5", str(2**64)])
def test_a_client_id_is_a_number_or_a_text(sent, name):
    assert main(["submit", "ACME", "sell", "5", "9", "--id", str(name), "--partner", str(name)]) == 0
    assert main(["cancel", str(name)]) == 0
    order, cancel = sent[0].new_order, sent[1].cancel
    assert (order.cl_ord_id or order.text_id) == name
    assert (order.partner or order.partner_text_id) == name
    assert (cancel.orig_cl_ord_id or cancel.orig_text_id) == name


@pytest.mark.usefixtures("sent")
def test_a_rejected_cancel_names_a_text_that_the_exchange_does_not_know(monkeypatch, capsys):
    async def reject(_client, _commands):
        return [pb.Report(exec_type="9", orig_cl_ord_id=number_of("typo"), reason="UNKNOWN_ORDER")]

    monkeypatch.setattr(ExchangeClient, "send", reject)
    assert main(["cancel", "typo"]) == 1
    assert capsys.readouterr().out == "cancel rejected order typo  UNKNOWN_ORDER\n"
