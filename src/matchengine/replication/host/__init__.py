"""A node on asyncio: the replicated group, the host with its ports, and the process that runs them."""
