"""The Kafka broker of a run, and a consumer of what the exporter publishes.  It needs confluent-kafka and Java."""

import base64
import subprocess
import uuid
from collections.abc import Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

import msgspec
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from matchengine.cluster.processes import ChildProcess, free_addresses
from matchengine.errors import ClusterError

#: Several, so that the order of an account's records depends on their key.
PARTITIONS: Final = 3
_SETTINGS: Final = {
    "process.roles": "broker,controller",
    "node.id": 1,
    "controller.listener.names": "CONTROLLER",
    "num.partitions": PARTITIONS,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "log.cleaner.dedupe.buffer.size": 2**21,
    # A killed broker can register again only when its session has ended.
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 3000,
}
#: It is started often and has little to do, which the second compiler and other collectors would not repay.
_JAVA: Final = ("java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData")
#: Unlike a node, it would outlive a parent that is killed.
_WITH_PARENT: Final = ("setpriv", "--pdeathsig=KILL")


class OwnBroker(ChildProcess):
    """A new broker of the jars in ``libraries``, on loopback, with its files in ``directory``; raises ClusterError.

    ``more`` are further settings, whose ``listeners`` come beside the one at ``address``.
    """

    def __init__(self, libraries: Path, directory: Path, more: Mapping[str, str] = {}) -> None:
        self.address, controller = free_addresses(2)
        listeners = f"PLAINTEXT://{self.address}", f"CONTROLLER://{controller}", more.get("listeners")
        settings = {
            **_SETTINGS,
            **more,
            "listeners": ",".join(filter(None, listeners)),
            "controller.quorum.voters": f"1@{controller}",
            "log.dirs": directory / "data",
        }
        directory.mkdir()
        file = directory / "server.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()), encoding="utf-8")
        java = [*_JAVA, f"-Djava.io.tmpdir={directory}", "-cp", f"{libraries}/*"]
        cluster = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        command = [*java, "kafka.tools.StorageTool", "format", f"--cluster-id={cluster}", f"--config={file}"]
        made = subprocess.run(command, capture_output=True, text=True, check=False, encoding="utf-8", errors="replace")
        if made.returncode:
            raise ClusterError(f"the Kafka in {libraries} cannot format {directory}: {made.stderr.strip()[-2000:]}")
        super().__init__("Kafka", [*_WITH_PARENT, *java, "kafka.Kafka", str(file)], directory / "log")


class KafkaFollower:
    """Reads committed executions from the broker at ``address``, through all faults."""

    def __init__(self, address: str) -> None:
        self._rows: list[tuple[Any, ...]] = []
        self._consumer = Consumer(
            {
                "bootstrap.servers": address,
                "group.id": "chaos",
                "isolation.level": "read_committed",
                "enable.auto.commit": False,
                # It begins before the topic exists, and the broker is often away.
                "topic.metadata.refresh.interval.ms": 1000,
                "reconnect.backoff.max.ms": 500,
                "log_level": 0,
            }
        )
        self._consumer.assign(
            [TopicPartition("matchengine.executions", n, OFFSET_BEGINNING) for n in range(PARTITIONS)]
        )

    def executions(self) -> list[tuple[Any, ...]]:
        """The fills that have arrived so far, as the rows of an export."""
        while (record := self._consumer.poll(0)) is not None:
            if record.error() is None and (fill := msgspec.json.decode(record.value() or b""))["kind"] == "fill":
                names = "account", "trade_id", "order_id", "symbol", "side"
                amounts = Decimal(fill["last_px"]), Decimal(fill["last_qty"])
                self._rows.append((*map(fill.get, names), *amounts, int(fill["time_ns"])))
        return self._rows

    def close(self) -> None:
        """End the consumer."""
        self._consumer.close()
