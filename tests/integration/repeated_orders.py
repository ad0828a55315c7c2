"""A check for every deployment: with the prescribed certificate, its web gateway executes resent orders once."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from signed_requests import rest_request
from waiting import until

#: Several, so that they can share a batch.
ORDERS = 8
#: Far below the prices of other traders, so that the orders rest.
TERMS = {"symbol": "ACME", "type": "LIMIT", "timeInForce": "GTC", "side": "BUY", "price": "0.01", "quantity": 1}
LIST_INSTRUMENT = "matchengine instrument add WIDGET --tick 0.01 --lot 1"


def acknowledgement(send, request):
    """The body of the response.  After status 503, the request is resent unchanged."""

    def known_outcome():
        response = send(request)
        return response.status != 503 and response

    response = until(known_outcome, "the gateway knows the outcome")
    assert response.status == 200, response.body
    return response.body


def check_repeated_orders(key, send, operate):
    """Send orders at once, and again when the gateway's listing is outdated.  Return the responses by client order id.

    ``send`` returns the response to a request, and ``operate`` runs an operator's command.
    """
    names = [f"repeated-{number}" for number in range(ORDERS)]
    requests = [rest_request("POST", "order", key, newClientOrderId=name, recvWindow=60_000, **TERMS) for name in names]
    with ThreadPoolExecutor(ORDERS) as threads:
        first = list(threads.map(partial(acknowledgement, send), requests))
        assert [order["clientOrderId"] for order in first] == names
        operate(LIST_INSTRUMENT)
        again = list(threads.map(partial(acknowledgement, send), requests))
    assert again == first
    return dict(zip(names, first, strict=True))
