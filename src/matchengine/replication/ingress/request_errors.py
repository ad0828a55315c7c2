"""The errors with which a node refuses a request, in addition to the backend's errors."""

from matchengine.errors import MatchEngineError, NotSentError


class OverloadError(NotSentError):
    """The leader has refused a command that it could not have answered in time."""


class InvalidArgumentError(MatchEngineError):
    """A request is invalid; the message names the field, the value and the rule."""


class NotFoundError(MatchEngineError):
    """A request names something that does not exist; the text names the field and the value."""


class UnsupportedError(MatchEngineError):
    """This node does not offer what was asked for; the text says what is missing."""


class TooLargeError(MatchEngineError):
    """The command took effect, but its answer is too large for the single response that the request allows."""


class IdleConnectionError(MatchEngineError):
    """A connection for order entry has had no open session for too long; the text says what ended it."""


class OtherClusterError(MatchEngineError):
    """The request is meant for a cluster to which this node does not belong."""
