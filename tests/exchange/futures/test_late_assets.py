"""A contract needs an asset that its reports can name."""

from futures_tools import contract_terms, listing

from matchengine.exchange.codec import unpack_listed
from matchengine.exchange.futures import contracts
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import pack_asset
from matchengine.exchange.types import Reason


def test_a_contract_is_refused_in_an_asset_beyond_the_first_ones(monkeypatch):
    assert not contract_terms(asset=2**16 - 1).fault()
    assert contract_terms(asset=2**16).fault().startswith("asset: it has the number 65536")
    monkeypatch.setattr(contracts, "MAX_CONTRACT_ASSET", 1)
    engine = MatchingEngine()
    for symbol in ("USDT", "USDC"):
        engine.execute(pack_asset(symbol, 8), 0)
    answers = [unpack_listed(engine.execute(listing("A-PERP", "1", "1", asset=asset), 0)) for asset in (2, 1)]
    assert answers == [(0, Reason.INVALID_CONTRACT), (1, Reason.NONE)]
