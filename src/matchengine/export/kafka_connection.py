"""The clients of confluent-kafka on asyncio: topics, transactions, reading, and which errors may pass.

Rules of this file.  Calls that block run on one thread, for a second at a time.  So Ctrl-C takes effect soon, and no
client is closed during a call.  A connection is not used after an error: the next one ends its open transaction.
"""

import asyncio
import re
import time
from collections.abc import Callable, Container, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any, Final

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, ResourceType  # type: ignore[attr-defined]

_STEP_S: Final = 1.0
#: Without progress for so long, Kafka counts as away.
_TIMEOUT_S: Final = 10.0
#: It differs from one attempt to the next.
_DURATION: Final = re.compile(r" \(after \d+ms in state .*\)")

# ruff: noqa: SLF001 - an underscore marks the public codes of errors that arise in the client
LOGIN_ERRORS: Final = frozenset({KafkaError._AUTHENTICATION, KafkaError._SSL})
#: It is no use to wait for these to pass.
REFUSALS: Final = frozenset(
    {
        KafkaError.CLUSTER_AUTHORIZATION_FAILED,
        KafkaError.GROUP_AUTHORIZATION_FAILED,
        KafkaError.TOPIC_AUTHORIZATION_FAILED,
        KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        KafkaError.INVALID_CONFIG,
        KafkaError.INVALID_RECORD,
        KafkaError.INVALID_TRANSACTION_TIMEOUT,
        KafkaError.MSG_SIZE_TOO_LARGE,
        KafkaError.POLICY_VIOLATION,
        KafkaError.TOPIC_EXCEPTION,
        KafkaError._UNSUPPORTED_FEATURE,
    }
)


class KafkaConnection:
    """Clients with these ``properties``, whose transactional id and group is ``name``.  All raises KafkaException."""

    def __init__(self, properties: Mapping[str, Any], name: str) -> None:
        #: A call only times out if no broker lets it in.  The reasons come here.
        self._errors: list[KafkaError] = []
        self._producer = Producer({**properties, "transactional.id": name, "error_cb": self._errors.append})
        self._consumer = Consumer({**properties, "group.id": name})
        self._admin = AdminClient({**properties})
        self._thread = ThreadPoolExecutor(1, "matchengine-kafka")

    def close(self) -> None:
        """Drop what is not sent yet."""
        self._thread.shutdown()
        self._producer.purge(blocking=False)
        # Their own close() waits for a broker that hangs.  They end with their last reference, which is why no call
        # gets a bound method of theirs: a traceback would keep it.
        del self._producer, self._consumer, self._admin

    # --- topics ----------------------------------------------------------------------------

    async def partitions(self, topic: str) -> list[int]:
        """Their numbers; none if the topic does not exist."""
        found = (await self._call(lambda timeout_s: self._producer.list_topics(topic, timeout_s))).topics[topic]
        if found.error and found.error.code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
            raise KafkaException(KafkaError(found.error.code(), f"{topic}: {found.error.str()}"))
        return [*found.partitions]

    async def create(self, topic: str, partitions: int, settings: dict[str, str]) -> None:
        """Create a topic with the brokers' default of replicas, and for -1 also of partitions."""
        (answer,) = self._admin.create_topics([NewTopic(topic, partitions, config=settings)]).values()
        await self._call(answer.result)
        await self._call(partial(self._require_known, topic))

    async def settings(self, topic: str) -> dict[str, str]:
        """The values that hold for a topic."""
        (answer,) = self._admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic)]).values()
        return {name: str(entry.value) for name, entry in (await self._call(answer.result)).items()}

    async def identities(self, topics: Iterable[str], optional: Container[str] = ()) -> dict[str, str]:
        """The ids of those topics that exist.  A topic that is deleted and created again gets another one.

        An ``optional`` topic that this user may not describe counts as missing.
        """
        found = {}
        for topic, answer in self._admin.describe_topics(TopicCollection([*topics])).items():
            try:
                found[topic] = str((await self._call(answer.result)).topic_id)
            except KafkaException as error:
                code = error.args[0].code()
                is_hidden = code == KafkaError.TOPIC_AUTHORIZATION_FAILED and topic in optional
                if code != KafkaError.UNKNOWN_TOPIC_OR_PART and not is_hidden:
                    raise
        return found

    async def end_offset(self, topic: str, partition: int = 0) -> int:
        """The offset after the last record."""
        return await self._call(partial(self._end_offset, TopicPartition(topic, partition)))

    async def was_written(self, topic: str) -> bool:
        """Whether the topic has ever had a record."""
        for number in await self.partitions(topic):
            if await self.end_offset(topic, number):
                return True
        return False

    async def read(self, topic: str, first: int, last: int = -1) -> dict[bytes | None, bytes | None]:
        """The latest committed value of each key in partition 0, from offset ``first`` to the end.

        It waits for the offset ``last``: a commit takes a moment to show, and a new leader may not know the end yet.
        """
        values = {}
        offset = -1
        self._consumer.assign([TopicPartition(topic, 0, first)])
        while True:
            record = await self._call(self._next_record)
            if (error := record.error()) is None:
                values[record.key()] = record.value()
                offset = record.offset() or 0
            elif error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            elif offset >= last:
                self._consumer.unassign()
                return values

    def _require_known(self, topic: str, timeout_s: float) -> None:
        """Brokers learn of a new topic a moment after it is created."""
        if self._producer.list_topics(topic, timeout_s).topics[topic].error:
            time.sleep(timeout_s / 10)
            raise TimeoutError

    def _end_offset(self, partition: TopicPartition, timeout_s: float) -> int:
        return self._consumer.get_watermark_offsets(partition, timeout_s)[1]

    def _next_record(self, timeout_s: float) -> Message:
        if (record := self._consumer.poll(timeout_s)) is None:
            raise TimeoutError
        return record

    # --- transactions ----------------------------------------------------------------------

    async def fence(self) -> None:
        """End the open transaction of any earlier connection with this name, which can commit no other."""
        await self._call(self._init)
        self._producer.begin_transaction()

    async def send(self, topic: str, key: str, value: bytes, **more: Any) -> None:
        """Add a record to the transaction."""
        try:
            self._producer.produce(topic, value, key, **more)
        except BufferError:
            await self._call(self._flush)
            await self.send(topic, key, value, **more)
        except KafkaException as error:
            if error.args[0].code() == KafkaError._STATE:
                # An earlier record has failed.  Then a commit fails too, and only that tells why.
                await self._call(self._commit)
            raise

    async def commit(self, topic: str, key: str, value: bytes) -> int:
        """Commit the transaction with a last record, for partition 0; returns its offset."""
        offsets: list[int] = []
        await self.send(topic, key, value, partition=0, on_delivery=lambda _, record: offsets.append(record.offset()))
        await self._call(self._commit)
        # The brokers learn of it with its first record, so it does not time out while nothing happens.
        self._producer.begin_transaction()
        return offsets[0]

    def _init(self, timeout_s: float) -> None:
        self._producer.init_transactions(timeout_s)

    def _commit(self, timeout_s: float) -> None:
        self._producer.commit_transaction(timeout_s)

    def _flush(self, timeout_s: float) -> None:
        if self._producer.flush(timeout_s):
            raise TimeoutError

    # --- waiting ---------------------------------------------------------------------------

    async def _call[T](self, step: Callable[[float], T]) -> T:
        """Repeat a call that takes a timeout until it has a result, for as long as records leave the queue."""
        queued, deadline_s = len(self._producer), time.monotonic() + _TIMEOUT_S
        while True:
            with suppress(TimeoutError):
                result = await asyncio.get_running_loop().run_in_executor(self._thread, _attempt, step)
                self._errors.clear()
                return result
            self._producer.poll(0)
            if len(self._producer) < queued:
                queued, deadline_s = len(self._producer), time.monotonic() + _TIMEOUT_S
            reasons = [error for error in self._errors if error.code() != KafkaError._ALL_BROKERS_DOWN]
            are_all_down = len(reasons) < len(self._errors)
            is_late = time.monotonic() >= deadline_s
            if reasons and (are_all_down or is_late):
                # The same of several brokers each time, so that the operator is told once.
                reason = min(reasons, key=lambda error: (error.code() not in LOGIN_ERRORS, error.str()))
                raise KafkaException(KafkaError(reason.code(), _DURATION.sub("", reason.str())))
            if is_late:
                raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"no response for {_TIMEOUT_S:g} s"))


def _attempt[T](step: Callable[[float], T]) -> T:
    """Raises TimeoutError for each of the ways in which the library says that it needs longer."""
    began_s = time.monotonic()
    try:
        return step(_STEP_S)
    except KafkaException as error:
        reason: KafkaError = error.args[0]
        is_unanswered = reason.retriable() or reason.code() in (KafkaError._TIMED_OUT, KafkaError._TRANSPORT)
        if is_unanswered and not reason.txn_requires_abort():
            time.sleep(max(0, began_s + _STEP_S - time.monotonic()))
            raise TimeoutError from None
        raise
