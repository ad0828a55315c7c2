"""Signed requests: Binance's own example, and everything that is wrong with others."""

from contextlib import nullcontext
from urllib.parse import parse_qsl, quote

import pytest
from cryptography.hazmat.primitives.asymmetric.ed448 import Ed448PrivateKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from private_keys import pem_of

from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.parameters import Parameters, parse_form
from matchengine.gateways.web.server.signatures import (
    ApiKey,
    authenticate,
    parse_public_key,
    payloads_of,
    require_recent,
    sign,
    unsigned,
)
from signed_requests import signature_of

#: From Binance's documentation of signed endpoints.
SECRET = "NhqPtmdSJYdKjVHjA7PZj4Mge3R5YNiP1e3UZjInClVN65XAbvqqM6A7H5fATj0j"
QUERY = "symbol=LTCBTC&side=BUY&type=LIMIT&timeInForce=GTC"
BODY = "quantity=1&price=0.1&recvWindow=5000&timestamp=1499827319559"
WHOLE = "c8db56825ae71d6d79447849e617115f4a920fa2acdcab2b053c4b2838bd6b71"
IN_TWO_PARTS = "0fd168b8ddb4876a0358a8d14d0c9f3da0e9b20c5d52b2a00fcf7d1c602f9a77"
NOW_MS = 1499827319560
KEY = ApiKey("name", SECRET, 7)


def account_of(form, key=KEY, now_ms=NOW_MS):
    parameters = Parameters(parse_form(form))
    found = authenticate(key, [unsigned(form)], parameters)
    require_recent(parameters, parameters.time_ns("timestamp"), now_ms)
    return found.account


@pytest.mark.parametrize("form", ["", "&&a&", "a=&=b", "a=b=c;d", "a+b=c+d&%41=%2B%26", "a=%ff%zz%&é=%C3%A9"])
def test_a_form_is_read_as_the_standard_library_reads_it(form):
    assert parse_form(form) == dict(parse_qsl(form, keep_blank_values=True))


def test_a_form_has_at_most_64_parameters():
    assert len(parse_form("&".join(map(str, range(64))))) == 64
    with pytest.raises(ApiError, match="at most 64"):
        parse_form("&".join(map(str, range(65))))


def test_the_documented_examples_are_right():
    assert sign(SECRET, f"{QUERY}&{BODY}") == WHOLE
    assert sign(SECRET, unsigned(QUERY, f"{BODY}&signature={IN_TWO_PARTS}")) == IN_TWO_PARTS
    assert account_of(f"{QUERY}&{BODY}&signature={WHOLE}") == 7


@pytest.mark.parametrize(
    ("form", "options", "code"),
    [
        (f"{QUERY}&{BODY}&signature={WHOLE}", {"key": None}, -2015),
        (f"{QUERY}&{BODY}&signature={WHOLE[:-1]}0", {}, -1022),
        (f"{QUERY}&{BODY}&signature=é", {}, -1022),
        (f"{QUERY}&{BODY}0&signature={WHOLE}", {}, -1022),
        (f"{QUERY}&{BODY}", {}, -1102),
        (f"{QUERY}&signature={WHOLE}", {}, -1102),
        (f"{QUERY}&{BODY}&signature={WHOLE}", {"now_ms": NOW_MS + 5000}, -1021),
        (f"{QUERY}&{BODY}&signature={WHOLE}", {"now_ms": NOW_MS - 1002}, -1021),
    ],
)
def test_other_requests_are_refused(form, options, code):
    with pytest.raises(ApiError) as caught:
        account_of(form, **options)
    assert caught.value.code == code
    assert SECRET not in caught.value.text


def test_a_request_is_as_old_as_its_window_at_most():
    assert account_of(f"{QUERY}&{BODY}&signature={WHOLE}", now_ms=NOW_MS + 4999) == 7


@pytest.mark.parametrize(
    ("times", "code"),
    [
        (f"timestamp={NOW_MS - 6000}&recvWindow=6000.0", None),
        (f"timestamp={NOW_MS * 1000 - 6_000_346}&recvWindow=6000.346", None),
        (f"timestamp={NOW_MS * 1000 - 6_000_347}&recvWindow=6000.346", -1021),
        (f"timestamp={NOW_MS * 1000 + 1_000_001}", -1021),
        (f"timestamp={NOW_MS}&recvWindow=6000.3461", -1102),
        (f"timestamp={NOW_MS}&recvWindow=6000.347", None),
        (f"timestamp={NOW_MS}&recvWindow=0", -1102),
        (f"timestamp={NOW_MS}&recvWindow=60000.001", -1102),
    ],
)
def test_times_may_have_microseconds(times, code):
    with pytest.raises(ApiError, check=lambda error: error.code == code) if code else nullcontext():
        assert account_of(f"{times}&signature={sign(SECRET, times)}") == 7


@pytest.mark.parametrize(
    ("values", "age_ms", "left_ms"),
    [({}, 0, 5000), ({}, 4000, 1000), ({}, 5000, 0), ({}, -1000, 6000), ({"recvWindow": "60000"}, 1, 59_999)],
)
def test_a_window_begins_at_the_timestamp_and_not_at_the_arrival(values, age_ms, left_ms):
    assert require_recent(Parameters(values), (NOW_MS - age_ms) * 10**6, NOW_MS) == left_ms * 10**6


def test_a_public_key_takes_only_the_signature_of_its_private_key():
    private, other = Ed25519PrivateKey.generate(), Ed25519PrivateKey.generate()
    key = ApiKey("name", account=7, public_key=pem_of(private))
    right = signature_of(private, BODY)
    assert account_of(f"{BODY}&signature={quote(right)}", key) == 7
    misplaced = signature_of(other, BODY), signature_of(private, QUERY)
    for wrong in (*misplaced, right.swapcase(), right[4:], "é", sign("", BODY)):
        with pytest.raises(ApiError, match="Signature for this request is not valid"):
            account_of(f"{BODY}&signature={quote(wrong)}", key)


def test_other_kinds_of_public_keys_are_refused():
    for text in ("", pem_of(Ed448PrivateKey.generate())):
        with pytest.raises(ValueError, match="not an Ed25519 public key"):
            parse_public_key(text)


def test_requests_by_websocket_are_signed_in_alphabetical_order():
    values = {"timestamp": 5, "apiKey": "k", "signature": "s", "omitZeroBalances": True}
    assert payloads_of(values)[0] == "apiKey=k&omitZeroBalances=true&timestamp=5"


def test_requests_by_websocket_may_be_signed_as_they_are():
    values = {"symbol": "BTC/EUR", "timestamp": str(NOW_MS)}
    for payload in ("symbol=BTC%2FEUR&timestamp={}", "symbol=BTC/EUR&timestamp={}"):
        signed = {**values, "signature": sign(SECRET, payload.format(NOW_MS))}
        assert authenticate(KEY, payloads_of(signed), Parameters(signed)) == KEY
    assert len(payloads_of({"symbol": "A&side=BUY"})) == 1, "this is another text than that of two parameters"


def test_a_key_does_not_show_its_secret():
    assert SECRET not in f"{KEY} {KEY!r}"
