"""What ``matchengine restore`` says."""

import shlex

from matchengine.cli.main import main
from matchengine.replication.backends.backup_restore import RestoredBackup
from matchengine.replication.storage.backup_file import BackupHeader

HEADER = BackupHeader(
    index=7, term=2, state_hash="ab" * 32, time="2026-12-24T00:00:00", level="3.4", node="a", members=("a",)
)


def test_the_command_for_the_restored_node_can_be_pasted(monkeypatch, capsys):
    monkeypatch.setattr("matchengine.cli.backup.restore_backup", lambda *_: RestoredBackup(HEADER, 0, "ab"))
    given = ["--id", "d", "--address", "127.0.0.1:1", "--data-dir", "my data/d"]
    assert main(["restore", "some.backup", *given]) == 0
    said = capsys.readouterr().out.partition("start it with: ")[2]
    assert shlex.split(said) == ["matchengine", "node", *given]
