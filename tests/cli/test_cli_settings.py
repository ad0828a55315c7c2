"""Settings of a node from a file, the environment and the command line: which one counts, and what is refused."""

import logging
import tomllib
from pathlib import Path

import pytest

from matchengine.cli.main import main
from matchengine.cli.node import reload_settings
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.backends.hashicorp.raft_process import BINARY_VARIABLE, find_binary
from matchengine.replication.config import NodeConfig
from matchengine.venue.journal.retention import Retention

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def printed(tmp_path, monkeypatch, capsys):
    """What ``--print-config`` prints for a file, variables of the environment, and options."""

    def read(settings, variables=(), options=""):
        (tmp_path / "node.toml").write_text(settings)
        for name, value in dict(variables).items():
            monkeypatch.setenv(f"MATCHENGINE_NODE_{name}", value)
        assert main(["node", "--config", str(tmp_path / "node.toml"), "--print-config", *options.split()]) == 0
        return capsys.readouterr().out

    return read


def test_options_come_before_variables_and_these_before_the_file(printed):
    settings = 'id = "file"\ndata_dir = "file"\naddress = "127.0.0.1:7"\nbootstrap = true\nlog = "json"'
    found = tomllib.loads(printed(settings, {"ID": "variable", "DATA_DIR": "variable"}, "--id option"))
    assert (found["id"], found["data_dir"], found["address"]) == ("option", "variable", "127.0.0.1:7")
    assert (found["bootstrap"], found["log"], found["log_level"]) == (True, "json", "info")


def test_a_node_does_not_take_the_certificate_of_the_operator(printed, monkeypatch):
    monkeypatch.setenv("MATCHENGINE_TLS", "certs/root")
    settings = 'id = "a"\ndata_dir = "d"\ntls = "certs/a"'
    assert tomllib.loads(printed(settings))["tls"] == "certs/a"
    assert tomllib.loads(printed(settings, {"TLS": "certs/b"}))["tls"] == "certs/b"


def test_what_is_printed_is_a_file_with_the_same_settings(printed):
    settings = printed('id = "a\\"\\u001b\\U000e0001"\ndata_dir = "d"\nprofile = "hashicorp"\nbootstrap = true')
    assert tomllib.loads(settings)["id"] == 'a"\x1b\U000e0001'
    assert printed(settings) == settings


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ("colour = 3", "node.toml: colour: there is no such setting"),
        ("id = ", "not TOML"),
        ('log_level = "loud"', "loud"),
        ('address = "nowhere"', "address: 'nowhere' is not of the form host:port"),
        ('config = "other.toml"', "config is for the command line only"),
        ("[node]\nid = 1", "node: there is no such setting"),
    ],
)
def test_settings_that_are_wrong_are_named(tmp_path, capsys, settings, words):
    path = tmp_path / "node.toml"
    path.write_text(settings)
    assert main(["node", "--id", "a", "--data-dir", "d", "--config", str(path), "--print-config"]) == 2
    printed = capsys.readouterr()
    assert words in " ".join((printed.out + printed.err).replace("│", " ").split())


def test_a_variable_that_is_no_option_is_refused(monkeypatch, capsys):
    monkeypatch.setenv("MATCHENGINE_NODE_COLOUR", "red")
    assert main(["node", "--id", "a", "--data-dir", "d", "--print-config"]) == 2
    assert "MATCHENGINE_NODE_COLOUR: there is no such option" in capsys.readouterr().err


def test_the_file_in_ops_has_settings_of_a_node(capsys):
    path = ROOT / "ops" / "node.toml"
    assert main(["node", "--config", str(path), "--print-config"]) == 0
    assert tomllib.loads(path.read_text()).items() <= tomllib.loads(capsys.readouterr().out).items()


@pytest.fixture
def root():
    """The root logger, whose level is put back."""
    logger = logging.getLogger()
    level = logger.level
    yield logger
    logger.setLevel(level)


def test_a_reload_changes_the_log_level_and_names_the_rest(tmp_path, monkeypatch, caplog, root):
    path = tmp_path / "node.toml"
    path.write_text('id = "b"\nlog_level = "error"')
    monkeypatch.setattr("sys.argv", ["matchengine", "node", "--data-dir", "d", "--config", str(path)])
    reload_settings({"id": "a", "data_dir": Path("d"), "log_level": "info"})
    assert root.level == logging.ERROR
    path.write_text('id = "b"\nlog_level = "warning"')
    reload_settings({"id": "a", "data_dir": Path("d"), "log_level": "info"})
    assert caplog.messages[-1] == "settings that take effect when the node starts again: id"


def test_a_reload_with_wrong_settings_changes_nothing(monkeypatch, caplog, root):
    root.setLevel(logging.WARNING)
    monkeypatch.setattr("sys.argv", ["matchengine", "node", "--log-level", "loud"])
    reload_settings({"log_level": "info"})
    assert root.level == logging.WARNING
    assert "stay as they are" in caplog.text


def test_options_bound_what_a_node_keeps_for_feeds(monkeypatch):
    started = []
    monkeypatch.setattr("matchengine.cli.node.log_to_stderr", lambda *_: None)
    monkeypatch.setattr("matchengine.cli.node.run_process", lambda _config, machine, *_, **__: started.append(machine))
    assert main(["node", "--id", "a", "--data-dir", "d", "--feed-memory", "3"]) == 0
    assert started[0].inner.journal._memory_bytes == 3 * 2**20


@pytest.mark.parametrize(
    ("lines", "retention"),
    [
        ("", Retention(4096 * 2**20, 30 * 86_400 * 10**9)),
        ("journal_days = 0\njournal_size = 0", Retention()),
        ("journal_days = 1\njournal_size = 2", Retention(2 * 2**20, 86_400 * 10**9)),
        ('journal = "off"', None),
    ],
)
def test_the_journal_is_on_with_limits_unless_the_settings_say_otherwise(tmp_path, monkeypatch, lines, retention):
    started = []
    monkeypatch.setattr("matchengine.cli.node.log_to_stderr", lambda *_: None)
    monkeypatch.setattr("matchengine.cli.node.run_process", lambda _config, machine, *_, **__: started.append(machine))
    (tmp_path / "node.toml").write_text(lines)
    assert main(["node", "--id", "a", "--data-dir", "d", "--config", str(tmp_path / "node.toml")]) == 0
    assert started[0].keeper.retention == retention


@pytest.mark.parametrize(
    ("options", "warned_mib"), [("", [4096]), ("--memory 1025", [1025]), ("--memory 1024", []), ("--memory 0", [])]
)
def test_a_node_warns_of_a_memory_limit_that_it_cannot_reach_and_starts(monkeypatch, caplog, options, warned_mib):
    monkeypatch.setattr("matchengine.util.system.max_memory_bytes", lambda: 2**30)
    monkeypatch.setattr("matchengine.cli.node.log_to_stderr", lambda *_: None)
    monkeypatch.setattr("matchengine.cli.node.run_process", lambda *_, **__: 0)
    assert main(["node", "--id", "a", "--data-dir", "d", *options.split()]) == 0
    warnings = [record.args for record in caplog.records if record.levelno == logging.WARNING]
    assert warnings == [{"most": mib, "available": 1024} for mib in warned_mib]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_from_windows_with_paths_in_the_home_directory(tmp_path, monkeypatch, encoding):
    started = []
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr("matchengine.cli.node.log_to_stderr", lambda *_: None)
    monkeypatch.setattr("matchengine.cli.node.run_process", lambda config, *_, **__: started.append(config))
    (tmp_path / "node.toml").write_text('id = "a"\r\ndata_dir = "~/data"\r\ntls = "~/certs"\r\n', encoding)
    assert main(["node", "--config=~/node.toml"]) == 0
    assert (started[0].data_dir, started[0].tls) == (tmp_path / "data", f"{tmp_path}/certs")


def test_variables_have_paths_in_the_home_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv(BINARY_VARIABLE, "~/engine")
    (tmp_path / "engine").touch(0o700)
    assert find_binary() == tmp_path / "engine"
    with pytest.raises(ValueError, match=f"{tmp_path}/certs"):
        TlsDirectory("~/certs")


def test_a_node_keeps_its_data_in_a_directory_with_the_name_of_the_tilde(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "~" / "data").mkdir(parents=True)
    assert NodeConfig("a", "127.0.0.1:7", "~/data").data_dir == "~/data"
