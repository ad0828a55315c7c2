"""Client order ids as texts: their numbers, what is remembered, and what a snapshot brings back."""

import hashlib
import random

import pytest
from exchange_tools import BUY, new, reports, text_batch
from exchange_tools import listed as with_instrument
from implementations import every_build

from matchengine.exchange.client_ids import FIRST_TEXT, MAX_TEXT_ID, REMEMBERED, number_of, pack_text
from matchengine.exchange.reference import texts as reference_texts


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


@every_build
def test_texts_of_open_orders_outlast_all_others(build):
    engine, count = with_instrument(build()), REMEMBERED + 4096
    _placed(engine, "first")
    for start in range(0, count, 2048):
        engine.execute(text_batch([(2, f"gone-{each}") for each in range(start, start + 2048)]), 0)
    assert engine.text_id(1, number_of("first")) == "first"
    assert engine.text_id(2, number_of("gone-0")) == ""
    assert engine.text_id(2, number_of(f"gone-{count - 1}")) == f"gone-{count - 1}"
    assert engine.text_id(2, 17) == "17"


@every_build
def test_texts_are_in_the_state_and_in_snapshots(build):
    engine, other = with_instrument(build()), with_instrument(build())
    _placed(engine, "a", "b")
    _placed(other, "b", "c")
    assert engine.state_hash() != other.state_hash()
    other.restore(engine.snapshot())
    assert other.text_id(1, number_of("a")) == "a"
    assert other.state_hash() == engine.state_hash()


@every_build
@pytest.mark.parametrize("tail", [b"\x01", pack_text(1, "a")[:-1], pack_text(1, "12"), pack_text(1, "")])
def test_a_malformed_text_makes_the_batch_malformed(build, tail):
    engine = with_instrument(build())
    (report,) = reports(engine.execute(text_batch([(1, "a")], new(5, BUY, 1, 100)) + tail, 0))
    assert report.short().endswith("MALFORMED_BATCH")
    assert engine.text_id(1, number_of("a")) == ""


@every_build
@pytest.mark.parametrize("last", ["aa", "12", "a "])
def test_a_snapshot_with_a_repeated_or_invalid_text_is_refused(build, last):
    engine = with_instrument(build())
    _placed(engine, "aa", "bb")
    damaged = b"".join(engine.snapshot()).replace(pack_text(1, "bb"), pack_text(1, last))
    with pytest.raises(ValueError, match="invalid or repeated client id"):
        build().restore([damaged])


def test_what_is_forgotten_never_changes(monkeypatch):
    """Nodes of different versions have to keep the same texts, in the same order."""
    monkeypatch.setattr(reference_texts, "REMEMBERED", 20)
    chance, digest, texts = random.Random(0), hashlib.sha256(), reference_texts.Texts()
    for batch in range(200):
        records = b"".join(pack_text(1, f"t{chance.randrange(300)}") for _ in range(chance.randrange(9)))
        texts.add(records, lambda _account, number, open_eighths=batch % 50 // 5: number % 8 < open_eighths)
        block = b"".join(pack_text(*each) for each in texts)
        digest.update((len(block).to_bytes(4, "little") + block if block else b"") + bytes(4))
    assert digest.hexdigest()[:16] == "96248f510ac6b568"


@every_build
@pytest.mark.parametrize("count", [1, 2, 3, 4, 5, 31, 32, 33, 2 * MAX_TEXT_ID])
def test_texts_of_any_size_get_their_numbers_in_batches_of_any_size(build, count):
    """The kernel hashes several at a time."""
    engine, chance = with_instrument(build()), random.Random(count)
    texts = ["".join(chance.choices("!~aZ-", k=1 + (count + n) % MAX_TEXT_ID)) for n in range(count)]
    engine.execute(text_batch([(1, text) for text in texts]), 0)
    assert [engine.text_id(1, number_of(text)) for text in texts] == texts


@every_build
@pytest.mark.parametrize("neighbour", [b"!", b"~"])
def test_each_character_of_a_text_has_to_be_printable(build, neighbour):
    """The kernel checks eight at a time."""
    engine, record = with_instrument(build()), pack_text(1, "x" * 18)[:-18]
    for at in range(18):
        texts = (neighbour * at + bytes([byte]) + neighbour * (17 - at) for byte in range(256))
        accepted = [text[at] for text in texts if not reports(engine.execute(text_batch([]) + record + text, 0))]
        assert accepted == [*range(ord("!"), ord("~") + 1)]
