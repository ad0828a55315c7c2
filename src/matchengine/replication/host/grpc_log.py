"""Filters gRPC's log: a caller that has disconnected is not an error of the node."""

from __future__ import annotations

import logging

logger = logging.getLogger(__name__)

_GRPC = logging.getLogger("grpc._cython.cygrpc")


def quiet_grpc() -> None:
    """Log responses that could not be sent at level DEBUG, without a traceback; may be called repeatedly."""
    _GRPC.addFilter(_without_lost_answers)


def _without_lost_answers(record: logging.LogRecord) -> bool:
    error = record.exc_info[1] if record.exc_info else None
    if type(error).__name__ != "ExecuteBatchError":  # its class is in a compiled module of gRPC without types
        return True
    # The client cancelled the call, or its deadline passed, while the response was being sent.  gRPC logs an error
    # unless it has noticed the end of the call before.
    text = "a response could not be sent, the caller has disconnected: %(error)s"
    logger.debug(text, {"error": record.getMessage()})
    return False
