"""Apache Kafka, which tests start as a broker; ``python tests/kafka_broker.py`` fetches it into ``build/kafka``."""

from __future__ import annotations

from pathlib import Path

from java_libraries import fetch

KAFKA = Path(__file__).resolve().parent / "export" / "kafka"

if __name__ == "__main__":
    fetch(KAFKA)
