"""Client order ids as texts: their numbers, what is remembered, and what a snapshot brings back."""

from __future__ import annotations

import hashlib
import random
import sys

import pytest
from exchange_tools import BUY, new, reports, text_batch
from exchange_tools import listed as with_instrument

from matchengine.exchange import aged_texts, client_ids
from matchengine.exchange.client_ids import FIRST_TEXT, MAX_TEXT_ID, number_of, pack_text
from matchengine.exchange.matching_engine import MatchingEngine


@pytest.mark.parametrize(("text", "number"), [("1", 1), ("9223372036854775807", 2**63 - 1)])
def test_a_decimal_number_is_itself(text, number):
    assert number_of(text) == number


@pytest.mark.parametrize("text", ["a", "007", "0", "9223372036854775808", "~" * MAX_TEXT_ID, "order-1/2"])
def test_any_other_text_has_a_number_that_no_client_counts_to(text):
    assert FIRST_TEXT <= number_of(text) < 2**64
    assert number_of(text) != number_of(text + "'")


def test_the_number_of_a_text_never_changes():
    """It is in logs and snapshots."""
    assert number_of("order-1/2") == 0xABD3DDC2159B47DE


@pytest.mark.parametrize("text", ["", " ", "a b", "x" * (MAX_TEXT_ID + 1), "\u0661", "\n", "\u00e9"])
def test_what_is_not_a_client_id_has_no_number(text):
    assert number_of(text) == 0


def _placed(engine, *texts):
    """Each text becomes an order of account 1."""
    orders = [new(number_of(text), BUY, 1, 100) for text in texts]
    return reports(engine.execute(text_batch([(1, text) for text in texts], *orders), 0))


def test_texts_of_open_orders_outlast_all_others(monkeypatch):
    monkeypatch.setattr(client_ids, "REMEMBERED", 3)
    engine = with_instrument(MatchingEngine())
    _placed(engine, "first")
    for count in range(20):
        engine.execute(text_batch([(2, f"gone-{count}")]), 0)
    assert engine.client_ids.text(1, number_of("first")) == "first"
    assert engine.client_ids.text(2, number_of("gone-0")) == ""
    assert engine.client_ids.text(2, number_of("gone-19")) == "gone-19"
    assert engine.client_ids.text(2, 17) == "17"
    assert len(engine.client_ids._texts) <= 4


def test_texts_are_in_the_state_and_in_snapshots():
    engine, other = with_instrument(MatchingEngine()), with_instrument(MatchingEngine())
    _placed(engine, "a", "b")
    _placed(other, "b", "c")
    assert engine.state_hash() != other.state_hash()
    other.restore(engine.snapshot())
    assert other.client_ids.text(1, number_of("a")) == "a"
    assert other.state_hash() == engine.state_hash()


@pytest.mark.parametrize("tail", [b"\x01", pack_text(1, "a")[:-1], pack_text(1, "12"), pack_text(1, "")])
def test_a_malformed_text_makes_the_batch_malformed(tail):
    engine = with_instrument(MatchingEngine())
    (report,) = reports(engine.execute(text_batch([(1, "a")], new(5, BUY, 1, 100)) + tail, 0))
    assert report.short().endswith("MALFORMED_BATCH")
    assert engine.client_ids.text(1, number_of("a")) == ""


@pytest.mark.parametrize("last", [pack_text(1, "a"), pack_text(1, "b") * 2, pack_text(1, "12")])
def test_a_snapshot_with_a_repeated_or_invalid_text_is_refused(last):
    with pytest.raises(ValueError, match="invalid or repeated client id"):
        MatchingEngine().client_ids.restored(iter([pack_text(1, "a"), last]))


@pytest.mark.parametrize("seed", range(3))
def test_aged_texts_are_a_dictionary_in_small_parts(seed, monkeypatch):
    """As many texts as there are open orders can come and go without a long search, or growth of a large part."""
    monkeypatch.setattr(aged_texts, "_SPAN", 4)
    chance, texts, model = random.Random(seed), aged_texts.AgedTexts(), {}
    for _ in range(2000):
        key = (chance.randint(1, 3), chance.randint(1, 40))
        if chance.random() < 0.6:
            text = b"%d" % chance.getrandbits(20)
            texts.add([(key, text)])
            model.pop(key, None)
            model[key] = text
        elif model:
            oldest = list(model)[: chance.choice([0, 1, 1, 1, 1, 6])]
            assert texts.take_oldest(len(oldest)) == [(each, model.pop(each)) for each in oldest]
        assert (len(texts), texts.get(key), key in texts) == (len(model), model.get(key, b""), key in model)
        spans = list(texts.spans())
        assert [entry for span in spans for entry in span] == list(model.items())
        assert all(1 <= len(span) <= 4 for span in spans[:-1])


def test_single_texts_that_stay_behind_need_little_memory():
    """A client that names the same orders again and again, and one new order in between."""
    texts = aged_texts.AgedTexts()
    for new_one in range(10):
        texts.add([((2, new_one), b"new"), *(((1, again), b"again") for again in range(1023))])
    assert [len(span) for span in texts.spans()] == [*9 * [1], 1024]
    sizes = [sys.getsizeof(span) for span in texts._spans.values()]
    assert sum(sizes[:-1]) < sizes[-1]


def test_what_is_forgotten_never_changes(monkeypatch):
    """Nodes of different versions have to keep the same texts, in the same order."""
    monkeypatch.setattr(client_ids, "REMEMBERED", 20)
    chance, digest, open_eighths = random.Random(0), hashlib.sha256(), [0]
    ids = client_ids.ClientIds(lambda _account, number: number % 8 < open_eighths[0])
    for batch in range(200):
        open_eighths[0] = batch % 50 // 5
        ids.add(b"".join(pack_text(1, f"t{chance.randrange(300)}") for _ in range(chance.randrange(9))))
        digest.update(b"".join(ids.blocks()))
    assert digest.hexdigest()[:16] == "96248f510ac6b568"
