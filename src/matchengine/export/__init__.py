"""The journal as rows for other systems.  Only the modules of a target, PostgreSQL or Kafka, need its package."""
