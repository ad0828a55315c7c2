"""Kafka as the target of an export."""

import re
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import asynccontextmanager, closing
from functools import cache
from typing import Final

from confluent_kafka import KafkaException

from matchengine.errors import StorageError
from matchengine.export.kafka_connection import LOGIN_ERRORS, REFUSALS, KafkaConnection
from matchengine.export.kafka_properties import DEFAULT_PROPERTIES, FIXED_PROPERTIES, without_secrets
from matchengine.export.kafka_records import KEYS
from matchengine.export.kafka_topics import ExporterClaim, KafkaTopics, position_topic
from matchengine.export.target import ExportTarget, TargetAwayError
from matchengine.replication.config import check_address

_PREFIX: Final = re.compile(r"[A-Za-z0-9._-]{1,200}")


class KafkaTarget(ExportTarget):
    """The topics with this ``prefix`` at ``brokers``, with the operator's ``properties``; raises ValueError.

    ``on_notice`` is told once of each topic that will delete its events.
    """

    kinds = tuple(KEYS)
    name = "the broker"
    option = "--prefix"

    def __init__(
        self, brokers: str, prefix: str, properties: Mapping[str, str], on_notice: Callable[[str], None]
    ) -> None:
        if "@" in brokers:
            raise ValueError("BROKERS is not of the form host:port; a user and a password belong in --properties")
        for broker in brokers.split(","):
            check_address("BROKERS", broker.strip())
        if not _PREFIX.fullmatch(prefix):
            raise ValueError(f"--prefix {prefix[:80]!r} is not 1 to 200 letters, digits, dots, hyphens or underscores")
        self.breaks = position_topic(prefix)
        self._prefix = prefix
        self._properties = {**DEFAULT_PROPERTIES, **properties, **FIXED_PROPERTIES, "bootstrap.servers": brokers}
        self._claim = ExporterClaim()
        self._has_connected = False
        self._on_notice = cache(on_notice)

    @asynccontextmanager
    async def connect(self, _on_wait: Callable[[TargetAwayError], None]) -> AsyncGenerator[KafkaTopics]:
        """See :class:`ExportTarget`; each call has a timeout.  ValueError for properties that librdkafka refuses."""
        try:
            connection = KafkaConnection(self._properties, f"{self._prefix}.exporter")
        except KafkaException as error:
            raise ValueError(f"--properties: {self._message(error)}") from None
        except TypeError as error:  # a text for a callback
            raise ValueError(f"--properties: {error}") from None
        try:
            with closing(connection):
                topics = KafkaTopics(connection, self._prefix, self._claim, self._on_notice)
                await topics.open()
                self._has_connected = True
                yield topics
        except KafkaException as error:
            code = error.args[0].code()
            # A login that has worked before may fail while a broker starts or stops.
            if code in REFUSALS or (code in LOGIN_ERRORS and not self._has_connected):
                raise StorageError(self._message(error)) from None
            raise TargetAwayError(self._message(error)) from None

    def _message(self, error: KafkaException) -> str:
        return f"Kafka: {without_secrets(error.args[0].str(), self._properties)}"
