"""The native backend: the replica with its disk, its network and its clock on asyncio."""
