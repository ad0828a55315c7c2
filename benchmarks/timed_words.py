"""``examples/words.py`` with a timing profile: timed_words.py ID ADDRESS DIRECTORY PROFILE [bootstrap]"""

from __future__ import annotations

import importlib.util
import sys
from pathlib import Path

from matchengine import NodeConfig
from matchengine.cli.loop import run
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.host.run_node import run_node
from matchengine.replication.raft.settings import PROFILES
from matchengine.service import serve

EXAMPLE = Path(__file__).resolve().parents[1] / "examples" / "words.py"


def main(raft_id: str, address: str, directory: str, profile: str, *more: str) -> None:
    spec = importlib.util.spec_from_file_location("words", EXAMPLE)
    assert spec is not None
    assert spec.loader is not None
    words = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(words)
    more_settings = {"timing": PROFILES[profile], "client_calls": 0}
    config = NodeConfig(raft_id, address, Path(directory) / raft_id, bootstrap="bootstrap" in more, **more_settings)
    run(run_node(RaftNode(config, words.WordTracker(), [serve(words.Example().add_to)])))


if __name__ == "__main__":
    main(*sys.argv[1:])
