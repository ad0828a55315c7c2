"""A venue file gives accounts their own fee rates."""

import pytest
from tests.up.venue_file.test_venue_plan import ACME, account, exchange  # noqa: F401 - a fixture
from tests.venue.server.conftest import backend_in_memory, exchange_node, make_node, serving  # noqa: F401 - fixtures

from matchengine.errors import InputError
from matchengine.up.venue_file.reading import read_venue
from matchengine.v1 import exchange_pb2 as pb

MARKETS = (
    ACME
    + "taker_fee = 500\n"
    + "[instruments.PLAIN]\npositions = false\n"
    + '[contracts.ACMEUSD]\nasset = "USD"\ntick = "1"\nlot = "1"\n'
)


def with_fees(fees):
    return MARKETS + account(more=f"fees = {{ {fees} }}")


async def test_an_edited_file_changes_and_clears_only_the_rates_that_it_names(exchange):  # noqa: F811
    async with exchange() as at:
        first = await at.apply(with_fees("ACME = { maker_fee = -20, taker_fee = 0 }, ACMEUSD-PERP.taker_fee = 7"))
        assert {"in ACME, maker_fee -20, taker_fee 0", "in ACMEUSD-PERP, taker_fee 7"} <= set(first)
        assert await at.apply(with_fees('ACME.taker_fee = 400, ACMEUSD-PERP = { maker_fee = "", taker_fee = "" }')) == [
            "in ACME, taker_fee 0 -> 400",
            "in ACMEUSD-PERP, taker_fee 7 -> none",
        ]
        assert await at.apply(MARKETS + account()) == []
        assert [*(await at.reader.account_status()).fees] == [
            pb.AccountFees(symbol="ACME", maker_fee=-20, taker_fee=400, own_maker_fee=-20, own_taker_fee=400)
        ]


async def test_a_rate_changes_although_the_one_before_it_stays(exchange):  # noqa: F811
    async with exchange() as at:
        await at.apply(with_fees("ACME.taker_fee = 400, ACMEUSD-PERP.taker_fee = 7"))
        changes = await at.apply(with_fees("ACME.taker_fee = 400, ACMEUSD-PERP.taker_fee = 9"))
        assert changes == ["in ACMEUSD-PERP, taker_fee 7 -> 9"]
        fees = (await at.reader.account_status()).fees
        assert {each.symbol: each.taker_fee for each in fees} == {"ACME": 400, "ACMEUSD-PERP": 9}


@pytest.mark.parametrize(
    ("fees", "said"),
    [
        ("taker_fee = 1", "write SYMBOL.taker_fee"),
        ("ACNE.taker_fee = 1", "fees.ACNE: there is no such key"),
        ("ACME.taker = 1", "fees.ACME.taker: there is no such key"),
        ("ACME.taker_fee = 0.001", "not a whole number of millionths"),
        ("ACME.taker_fee = -1", "from 0 to 1000000"),
        ("ACME.taker_fee = 501", "fees.ACME.taker_fee: 501 millionths are above the max_fee of 500"),
        ("ACMEUSD-PERP.maker_fee = -1", "fee mode is quote"),
        ("PLAIN.maker_fee = 1", "is charged only in an instrument with base and quote"),
    ],
)
def test_a_mistake_names_its_key_and_rule(fees, said):
    with pytest.raises(InputError, match=said):
        read_venue("venue.toml", with_fees(fees))
