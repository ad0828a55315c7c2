"""Keeps the database and the exchange in step: payments go to the exchange, and fills come back."""

import json
import logging
import os
import signal
import sqlite3
from contextlib import contextmanager
from pathlib import Path

from fastapi import HTTPException

from matchengine import BUY, ClusterIdentity, ExchangeClient, ExchangeReader, FundingError, fundings

NODES = os.environ["MATCHENGINE_ADDRESSES"]
TLS = os.environ.get("MATCHENGINE_TLS", "")
INSTRUCTIONS = {"deposit": fundings.deposit, "transfer": fundings.transfer}

db = sqlite3.connect(os.environ["MARKETPLACE_DB"], isolation_level=None, timeout=60)
db.row_factory = sqlite3.Row
db.executescript(Path(__file__).with_name("schema.sql").read_text(encoding="utf-8"))


def value(query, *arguments):
    row = db.execute(query, arguments).fetchone()
    return row[0] if row else None


cluster = ClusterIdentity(value("SELECT cluster FROM position"))
client = ExchangeClient(NODES, tls=TLS, cluster=cluster)
reader = ExchangeReader(NODES, tls=TLS, cluster=cluster)


@contextmanager
def transaction():
    """Excludes other workers.  Do not await in it, because all requests of this worker share the connection."""
    with db:
        db.execute("BEGIN IMMEDIATE")
        yield


def record_payment(payment_id, *steps):
    """Store a payment with the next funding numbers, unless it is stored already.  Call this in a transaction."""
    first = value("SELECT max(next_number) FROM payments") or 1
    row = (payment_id, json.dumps(steps), first, first + len(steps))
    db.execute("INSERT OR IGNORE INTO payments VALUES (?, ?, ?, ?, NULL)", row)
    if value("SELECT steps FROM payments WHERE id = ?", payment_id) != json.dumps(steps):
        raise HTTPException(409, f"{payment_id} is the id of a different payment")


async def send_payments():
    """Send all payments that have no outcome yet, including those that a crashed worker has left."""
    for row in db.execute("SELECT * FROM payments WHERE refusal IS NULL ORDER BY first_number").fetchall():
        steps = enumerate(json.loads(row["steps"]), row["first_number"])
        group = [
            INSTRUCTIONS[kind](*terms, source="marketplace", number=number, consume_invalid=True)
            for number, (kind, *terms) in steps
        ]
        refusal = ""
        try:
            await client.fund(group, all_or_nothing=True, consume_invalid=True)
        except FundingError as error:
            if error.reason in ("NUMBER_SKIPPED", "NUMBER_REUSED", "DONE_BEFORE"):
                raise  # this is no outcome: the database and the exchange disagree about the numbers
            refusal = error.reason
        db.execute("UPDATE payments SET refusal = ? WHERE id = ?", (refusal, row["id"]))


async def complete_payment(payment_id):
    await send_payments()
    if refusal := value("SELECT refusal FROM payments WHERE id = ?", payment_id):
        raise HTTPException(409, refusal)


async def copy_fills():
    try:
        async for entries in reader.drop_copy(after=value("SELECT log_index FROM position"), retry=True):
            fills = [report for report in entries.rows() if report.exec_type == "F"]
            with transaction():
                for fill in fills:
                    side = "buy" if fill.side == BUY else "sell"
                    order_id = fill.text_id or str(fill.cl_ord_id)  # an id such as "7" is reported as a number
                    row = (fill.account, fill.sequence, order_id, fill.symbol, side, fill.last_qty, fill.last_px)
                    db.execute("INSERT OR IGNORE INTO fills VALUES (?, ?, ?, ?, ?, ?, ?)", row)
                position = (cluster.id, entries.index)
                db.execute("UPDATE position SET cluster = ?, log_index = max(log_index, ?)", position)
    except Exception:
        logging.getLogger(__name__).exception("this worker stops, because it cannot copy fills")
        signal.raise_signal(signal.SIGTERM)
