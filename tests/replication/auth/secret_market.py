"""A node with certificates, on which eve has orders of which other traders must learn nothing."""

from contextlib import asynccontextmanager
from decimal import Decimal, InvalidOperation

from backend_nodes import Nodes, with_order_entry
from google.protobuf.message import Message
from library_nodes import TIMEOUT_S

from matchengine import SELL, ExchangeClient, ExchangeReader
from matchengine.exchange.layout import ANSWER_HEADER, REPORT
from matchengine.v1 import exchange_pb2 as pb

TOMS, EVES = 8, 700_007
#: Eve's account, her hidden quantities and her stop prices are in this range, and no other number is.
_SECRET_NUMBERS = range(700_000, 800_000)


class SecretMarket:
    """``ada`` is a client of the administrator, for eve's account."""

    def __init__(self, certificates, address, ada):
        self.certificates, self.address, self.ada = certificates, address, ada

    def client(self, name, **more):
        return ExchangeClient(self.address, account=TOMS, tls=self.certificates / name, timeout_s=TIMEOUT_S, **more)

    def reader(self, name, **more):
        return ExchangeReader(self.address, account=TOMS, tls=self.certificates / name, timeout_s=TIMEOUT_S, **more)

    async def add(self, symbol):
        """List an instrument with an iceberg at 100, a stop order that a trade triggers, and one that waits on."""
        number = (await self.ada.add_instrument(symbol, "1", "1")).instrument
        await self.ada.set_rules(symbol, positions=True)
        await self.ada.new_order(symbol, SELL, "799000", "100", cl_ord_id=f"secret-1{symbol}", display_quantity="10000")
        await self.ada.market_order(symbol, SELL, "750000", cl_ord_id=f"secret-2{symbol}", stop_price="100")
        await self.ada.market_order(symbol, SELL, "760000", cl_ord_id=f"secret-3{symbol}", stop_price="2")
        return number


@asynccontextmanager
async def secret_market(certificates, directory):
    """With the instrument ACME; tom and eve are granted their accounts."""
    ours = certificates / "ours"
    async with Nodes(directory) as nodes:
        address = (await nodes.led(tls=ours / "a", **with_order_entry())).config.address
        async with ExchangeClient(address, account=EVES, tls=ours / "ada", timeout_s=TIMEOUT_S) as ada:
            market = SecretMarket(ours, address, ada)
            await ada.grant("tom", [(TOMS, TOMS)])
            await ada.grant("eve", [(EVES, EVES)])
            await market.add("ACME")
            yield market


def secrets_in(answer):
    """Eve's secrets among all values of messages, of JSON, or of lists of these."""
    return {value for value in _values(answer) if _is_secret(value)}


def _values(answer):
    if isinstance(answer, pb.SubmitResponse):
        yield from _values(REPORT.iter_unpack(answer.packed[ANSWER_HEADER.size :]))
    if isinstance(answer, pb.PackedReports.Part):
        yield from _values(REPORT.iter_unpack(answer.records))
    if isinstance(answer, Message):
        yield from _values(value for _, value in answer.ListFields())
    elif isinstance(answer, str | int | float):
        yield str(answer)
    elif answer is not None and not isinstance(answer, bytes):
        for each in answer.values() if hasattr(answer, "values") else answer:
            yield from _values(each)


def _is_secret(value):
    try:
        return _SECRET_NUMBERS.start <= Decimal(value) < _SECRET_NUMBERS.stop
    except InvalidOperation:
        return "secret" in value
