"""The log of a node process on stderr: one line for each event, as text or as JSON."""

import logging
import re
import sys
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final, Literal

from matchengine.util.printable import json_line, printable, printable_lines

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

LogForm = Literal["text", "json"]
#: A named field in the text of an event, as logging has it.
_FIELD: Final = re.compile(r"%\((\w+)\)[^a-z]*[a-z]")
_PLAIN: Final = (int, float, str, bool, type(None))


def _time_of(record: logging.LogRecord) -> str:
    """ISO 8601 in UTC with milliseconds, so that the logs of several machines can be merged."""
    return datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")


class _TextLines(logging.Formatter):
    """Time, level and text; the lines of a traceback are indented."""

    def format(self, record: logging.LogRecord) -> str:
        """See :class:`logging.Formatter`."""
        line = f"{_time_of(record)} {record.levelname} {printable(record.getMessage())}"
        if record.exc_info:
            line += printable_lines(f"\n{self.formatException(record.exc_info)}")
        return line


class _JsonLines(logging.Formatter):
    """An object for each event: ``event`` is its text with the names of ``fields`` in it, so equal events are equal."""

    def __init__(self) -> None:
        super().__init__()
        self.node: RaftNode | None = None

    def format(self, record: logging.LogRecord) -> str:
        """See :class:`logging.Formatter`."""
        fields: dict[str, object] = {}
        event = record.getMessage()
        if isinstance(record.args, Mapping):
            event = _FIELD.sub(r"{\1}", record.msg)
            fields = {name: value if isinstance(value, _PLAIN) else str(value) for name, value in record.args.items()}
        if record.exc_info:
            fields["traceback"] = self.formatException(record.exc_info)
        line = {
            "time": _time_of(record),
            "level": record.levelname.lower(),
            "node": self.node.config.id if self.node else None,
            "term": self.node.term if self.node else None,
            "event": event,
            "fields": fields,
        }
        return json_line(line)


def log_to_stderr(level: str, form: LogForm = "text") -> None:
    """Log to stderr from ``level`` on, which is the name of a :mod:`logging` level in lower case."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(_JsonLines() if form == "json" else _TextLines())
    logging.basicConfig(handlers=[handler], level=level.upper(), force=True)


def log_as(node: RaftNode) -> None:
    """Name ``node`` and its term in all further lines of JSON."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler.formatter, _JsonLines):
            handler.formatter.node = node
