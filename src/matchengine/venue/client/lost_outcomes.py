"""What a gateway says when no node has told it the outcome of a request."""

import logging

from matchengine.errors import UnknownOutcomeError

logger = logging.getLogger(__name__)


class OutcomeLostError(UnknownOutcomeError):
    """An attempt of a request has ended without a usable response.  Unlike after a timeout, later requests may pass."""


def unreadable(why: str) -> OutcomeLostError:
    """Log a response that does not tell the outcome of its request, and return the error for the caller."""
    logger.error("a response does not tell the outcome of its request: %(why)s", {"why": why})
    return OutcomeLostError(f"the response does not tell whether the request was executed: {why}")
