"""A call on the stream of a session needs the role of its own method, and its refusal leaves the session open."""

import pytest
from secret_market import TOMS, secret_market

from matchengine import BUY
from matchengine.errors import RefusedError


async def test_traders_and_funders_are_refused_what_their_roles_do_not_allow(certificates, tmp_path):
    async with (
        secret_market(certificates, tmp_path) as market,
        market.client("tom") as trader,
        market.client("fay") as funder,
    ):
        await market.ada.add_asset("USD", 2)
        with pytest.raises(RefusedError, match="OrderEntry/Fund needs the role funder; this is trader tom"):
            await trader.deposit(TOMS, "USD", "1")
        await funder.freeze(TOMS)
        with pytest.raises(RefusedError, match="SetFrozen needs the role admin"):
            await funder.unfreeze(TOMS)
        for client in trader, funder:
            with pytest.raises(RefusedError, match="SetFees needs the role admin"):
                await client.set_fees(TOMS, "ACME", taker_fee=0)
        with pytest.raises(RefusedError, match="'EUR' is not an asset"):
            await funder.deposit(TOMS, "EUR", "1")
        assert (await funder.deposit(TOMS, "USD", "1")).number == 1
        assert (await trader.new_order("ACME", BUY, "1", "1", cl_ord_id=1))[0].reason == "ACCOUNT_FROZEN"
        assert (trader.session.streams, funder.session.streams) == (1, 1)
