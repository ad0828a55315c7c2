"""Orders and balances over HTTP, with Flask and the blocking clients (docs/guides/marketplace.md).

It has no login: whoever reaches it trades for any account.
"""

import os

from flask import Flask, request

from matchengine import BUY, SELL, BusyError, DeadlineError, InvalidArgumentError, MatchEngineError, RefusedError
from matchengine.sync import ExchangeClient, ExchangeReader

NODES = os.environ.get("MATCHENGINE_ADDRESSES", "127.0.0.1:50051")
REJECTED = "8"

app = Flask(__name__)
# No open() here: each worker connects at its first call, so it also starts while the cluster is away.
client = ExchangeClient(NODES, timeout_s=3)
reader = ExchangeReader(NODES, timeout_s=3)


@app.put("/accounts/<int:account>/orders/<order_id>/<any(buy, sell):side>")
def place_order(account, order_id, side):
    orders = reader.for_account(account)
    # A request id may be forgotten, but the journal still knows the order of a late repeat.
    if not orders.order(cl_ord_id=order_id).ord_status:
        query = request.args
        terms = (query["symbol"], BUY if side == "buy" else SELL, query["quantity"], query["price"])
        report = client.new_order(*terms, account=account, cl_ord_id=order_id, request_id=order_id)[0]
        if report.exec_type == REJECTED:
            return {"error": report.reason}, 409
    report = orders.order(cl_ord_id=order_id).last_report
    if report.exec_type == REJECTED:
        return {"error": report.reason}, 409
    return {"filled": report.cum_qty}


@app.get("/accounts/<int:account>/balances")
def balances(account):
    return {each.asset: each.free for each in reader.for_account(account).balances().balances}


@app.errorhandler(MatchEngineError)
def explain(error):
    may_pass = isinstance(error, BusyError | DeadlineError)
    is_invalid = isinstance(error, RefusedError | InvalidArgumentError) and not may_pass
    return {"error": str(error)}, 400 if is_invalid else 503
