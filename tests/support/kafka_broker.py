"""Apache Kafka, which tests start as a broker."""

from pathlib import Path

KAFKA = Path(__file__).resolve().parents[1] / "export" / "kafka"
