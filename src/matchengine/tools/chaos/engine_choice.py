"""The engine of each node: matchengine, hashicorp, or both in one cluster."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from matchengine.cluster.processes import node_command
from matchengine.replication.contracts.backend import EngineName
from matchengine.replication.raft.settings import HASHICORP


class EngineChoice:
    """Starts nodes on one engine; without ``profile``, with the engine's default."""

    def __init__(self, engine: EngineName, profile: str = "") -> None:
        self.name = engine
        self._engine = engine
        self._profile = profile

    def command(self, node_id: str, address: str, data_dir: Path, *, bootstrap: bool, tls: str = "") -> list[str]:
        """The command line for the first start and for every restart; ``tls`` is the folder of the certificate."""
        options = node_command(
            node_id, address, data_dir, bootstrap=bootstrap, engine=self._engine, profile=self._profile
        )
        # Without certificates, the network is one of this run alone.
        return [*options, "--tls", tls] if tls else [*options, "--insecure"]


def engines_named(names: Sequence[str]) -> tuple[EngineChoice, ...]:
    """The engines with these names; different engines get the same timing.  Raises ValueError for an unknown name."""
    for name in names:
        if name not in tuple(EngineName):
            raise ValueError(f"--engine {name!r} is not one of {', '.join(EngineName)}")
    profile = HASHICORP.name if len(set(names)) > 1 else ""
    return tuple(EngineChoice(EngineName(name), profile) for name in names)
