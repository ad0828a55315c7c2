"""What happens to an exchange in the tests of every export."""

import shutil

from matchengine import BUY, SELL
from matchengine.sync import ExchangeClient, ExchangeReader
from matchengine.v1 import exchange_pb2 as pb

NODE = "--id a --data-dir a --profile fast"


def started(exchange):
    exchange.start_node(f"{NODE} --bootstrap")
    must(exchange.call("instrument add ACME --tick 0.01 --lot 1"))
    return exchange


def must(done):
    assert done.code == 0, done.out + done.err
    return done


def trade(exchange, *prices):
    with ExchangeClient(exchange.address, account=7) as maker, ExchangeClient(exchange.address, account=8) as taker:
        for price in prices:
            maker.new_order("ACME", SELL, "1", str(price), cl_ord_id=price)
            taker.new_order("ACME", BUY, "1", str(price), cl_ord_id=price)


def load(exchange):
    """Enough to keep the exporters busy; some orders rest, and trade in the next call."""
    orders = [
        pb.NewOrder(symbol="ACME", side=side, ord_type=pb.ORD_TYPE_LIMIT, price="10", quantity=quantity)
        for side, quantity in ((SELL, "3"), (BUY, "2"))
    ]
    orders[0].time_in_force, orders[1].time_in_force = pb.TIME_IN_FORCE_GTC, pb.TIME_IN_FORCE_IOC
    with ExchangeClient(exchange.address) as client, ExchangeReader(exchange.address) as reader:
        first = reader.last_report() + 1
        commands = [pb.Command(account=1, new_order=order) for _ in range(300) for order in orders]
        for number, command in enumerate(commands, first):
            command.new_order.cl_ord_id = number
        client.apply(commands)


def lose_journal(exchange):
    must(exchange.run("raftadmin @ snapshot"))
    exchange.node.terminate()
    exchange.node.wait()
    shutil.rmtree(exchange.directory / "a" / "journal")
    exchange.start_node(NODE)


def restore_backup(exchange):
    exchange.node.terminate()
    exchange.node.wait()
    must(exchange.run("restore night.backup --id b --address @ --data-dir b"))
    exchange.start_node("--id b --data-dir b --profile fast")
