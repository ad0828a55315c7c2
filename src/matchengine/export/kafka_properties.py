"""The properties of librdkafka for an export: the operator's, and those on which its promises rest.

Rules of this file.  No message quotes a line of the operator's file, which may have a secret.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from matchengine.util.user_files import read_text

#: The operator's file may have others.
DEFAULT_PROPERTIES: Final = {
    "client.id": "matchengine-export",
    "compression.type": "lz4",
    # One log entry is one transaction at least, and may have millions of records.
    "transaction.timeout.ms": "600000",
    # The exporter tells each error once; the library would print every attempt.
    "log_level": "0",
}
FIXED_PROPERTIES: Final = {
    # As in Java, so that Kafka Streams can join these topics with others.
    "partitioner": "murmur2_random",
    # A broker would create the topic of the position with its own retention.
    "allow.auto.create.topics": "false",
    "isolation.level": "read_committed",
    "enable.auto.commit": "false",
    "enable.partition.eof": "true",
    "auto.offset.reset": "earliest",
}
_RESERVED: Final = {
    *FIXED_PROPERTIES,
    *("bootstrap.servers", "metadata.broker.list", "transactional.id", "group.id", "delivery.report.only.error"),
}
_LINE: Final = re.compile(r"([a-z][a-z0-9._]*)\s*=\s*(.*)")
_SECRET_NAME: Final = re.compile(r"password|passphrase|secret|\.pem$|\.config$")


def read_properties(file: Path) -> dict[str, str]:
    """The lines ``name=value`` of a file, in which a line with ``#`` in front is a comment; raises ValueError."""
    try:
        lines = read_text(file).split("\n")
    except ValueError as error:
        raise ValueError(f"--properties {error}") from None
    properties = {}
    for number, line in enumerate(map(str.strip, lines), 1):
        if not line or line.startswith("#"):
            continue
        if not (found := _LINE.fullmatch(line)):
            raise ValueError(f"--properties {file}: line {number} is not of the form name=value")
        name, value = found.groups()
        if name in _RESERVED:
            raise ValueError(f"--properties {file}: line {number}: the exporter sets {name} itself; remove the line")
        properties[name] = value
    return properties


def without_secrets(text: str, properties: Mapping[str, str]) -> str:
    """A message of the library or of a broker, either of which may quote what it was given."""
    for name, value in properties.items():
        if value and _SECRET_NAME.search(name):
            text = text.replace(value, "***")
    return text
