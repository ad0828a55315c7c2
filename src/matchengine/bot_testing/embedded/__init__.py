"""The test venue: one node and its gateways in one process, with controls, views and a proxy that injects faults."""
