"""Finds what was last reported about an order, and the reports of a trade."""

from __future__ import annotations

from librt.strings import read_i64_le
from mypy_extensions import i64

from matchengine.exchange.kernel.codes import AMEND_REJECTED, REPLACED_NEW, REPORT_SIZE


def find_last_report(chunk: bytes, start: i64, order_id: i64, account: i64, cl_ord_id: i64) -> int:
    """Where the last report about an order begins in packed reports from ``start`` on, or -1.

    The order has this id or, if that is 0, this name, or it loses the name by the report; numbers are signed.  A
    rejected cancellation says nothing about the order.
    """
    at: i64 = len(chunk) - REPORT_SIZE
    while at >= start:
        kind = read_i64_le(chunk, at) & 0xFF
        if order_id != 0:
            is_it = read_i64_le(chunk, at + 16) == order_id
        else:
            had_name = kind == REPLACED_NEW & 0xFF and read_i64_le(chunk, at + 32) == cl_ord_id
            has_name = read_i64_le(chunk, at + 24) == cl_ord_id
            is_it = (has_name or had_name) and read_i64_le(chunk, at + 8) >> 32 == account
        if is_it and kind != AMEND_REJECTED & 0xFF:
            return int(at)
        at -= REPORT_SIZE
    return -1


def find_trade(chunk: bytes, start: i64, trade_id: i64) -> int:
    """Where the first report of a trade begins in packed reports from ``start`` on, or -1."""
    at = start
    end: i64 = len(chunk)
    while at < end:
        if read_i64_le(chunk, at + 40) == trade_id:
            return int(at)
        at += REPORT_SIZE
    return -1
