"""The files of ``--tls``: what is refused, and what happens when they change."""

import os
import shutil
import stat

import grpc
import pytest

from matchengine.replication.auth import directory as directory_module
from matchengine.replication.auth.directory import TlsDirectory, read_credentials
from matchengine.replication.auth.identity import AccessRole, Identity, parse_identity
from matchengine.replication.client.nodes.channel_pool import Channels

TOM = Identity(AccessRole.TRADER, "tom")


@pytest.fixture
def directory(certificates, tmp_path):
    return shutil.copytree(certificates / "ours" / "tom", tmp_path / "tom")


class Clock:
    now = 0.0

    def __call__(self):
        return self.now


def take(certificates, name, directory, *files):
    """Copy files of another certificate into ``directory``."""
    for file in files or ("ca.crt", "tls.crt", "tls.key"):
        shutil.copy(certificates / name / file, directory / file)


def test_a_directory_says_for_whom_it_is(directory):
    found = read_credentials(directory)
    assert found.identity == TOM
    assert found.key == (directory / "tls.key").read_bytes()


def test_files_are_verified_again_only_when_they_have_changed(certificates, directory, monkeypatch):
    verified = []
    examine = directory_module._examine
    monkeypatch.setattr(directory_module, "_examine", lambda *ends: verified.append(ends) or examine(*ends))
    assert read_credentials(directory) == read_credentials(directory)
    assert len(verified) == 1
    take(certificates, "ours/ada", directory)
    assert read_credentials(directory).identity.name == "ada"
    assert len(verified) == 2


@pytest.mark.parametrize(
    ("name", "files", "problem"),
    [
        ("theirs/tom", ["ca.crt"], "no authority in .+ca.crt has signed .+tls.crt: "),
        ("ours/ada", ["tls.key"], "do not fit together: KEY_VALUES_MISMATCH"),
        ("ours/ended", [], r"admin ended in .+ ended on \d.+; make .+ \(matchengine cert client ended --role admin\)"),
    ],
)
def test_files_that_cannot_work_are_refused_with_the_reason(certificates, directory, name, files, problem):
    take(certificates, name, directory, *files)
    with pytest.raises(ValueError, match=f"tls: .*{problem}"):
        TlsDirectory(directory)


def test_what_is_missing_or_no_certificate_is_refused(directory):
    (directory / "ca.crt").write_text("junk")
    with pytest.raises(ValueError, match="do not fit together"):
        TlsDirectory(directory)
    (directory / "ca.crt").unlink()
    with pytest.raises(
        ValueError, match=r"ca.crt cannot be read: No such file.*`matchengine cert` makes such directories"
    ):
        TlsDirectory(directory)


def test_a_certificate_is_used_from_its_first_day_on(directory):
    with pytest.raises(ValueError, match="begins only on"):
        read_credentials(directory, now=0)


def test_new_files_are_read_within_a_second_and_only_when_they_fit(authority_module, certificates, tmp_path, caplog):
    caplog.set_level("INFO")
    ours = shutil.copytree(certificates / "ours", tmp_path / "ours")
    clock = Clock()
    tls = TlsDirectory(ours / "tom", clock)
    first = tls.current
    authority_module.Authority(ours).issue(TOM, (), 30)
    assert tls.current is first
    clock.now += directory_module._POLL_S
    second = tls.current
    assert second is not first and second.identity == TOM
    take(certificates, "ours/ada", ours / "tom", "tls.key")
    clock.now += 1
    assert tls.current is second
    take(certificates, "ours/ada", ours / "tom")
    clock.now += 1
    assert tls.current is second
    authority_module.Authority(ours).issue(TOM, (), 30)
    clock.now += 1
    assert tls.current not in (first, second)
    read, broken, other, again = caplog.messages
    assert read.startswith("the certificate of trader tom was read again; it ends on ") and again == read
    assert "do not fit together" in broken and broken.endswith("the files from before stay in force")
    assert "is for admin ada now, not for trader tom" in other


def test_files_that_become_usable_as_they_are_are_used(certificates, tmp_path, monkeypatch, caplog):
    """As after a chown, which changes nothing that is looked at; the log has it once."""
    ours = shutil.copytree(certificates / "ours", tmp_path / "ours")
    clock, read = Clock(), directory_module.read_credentials
    tls = TlsDirectory(ours / "tom", clock)
    first = tls.current
    (ours / "tom" / "tls.key").touch()

    def unreadable(directory):
        raise ValueError(f"{directory} cannot be read")

    monkeypatch.setattr(directory_module, "read_credentials", unreadable)
    for _ in range(3):
        clock.now += 1
        assert tls.current is first
    monkeypatch.setattr(directory_module, "read_credentials", read)
    clock.now += 1
    assert tls.current is not first
    assert len(caplog.messages) == 1


def test_a_certificate_ends_with_its_authority(authority_module, tmp_path):
    authority = authority_module.found_authority(tmp_path / "ca", 10)
    assert read_credentials(authority.issue(TOM, (), 30)).ends_at == authority.current.not_valid_after_utc.timestamp()


async def test_new_calls_of_a_client_show_its_new_certificate(authority_module, certificates, tmp_path, monkeypatch):
    monkeypatch.setattr(directory_module, "_POLL_S", 0)
    ours = shutil.copytree(certificates / "ours", tmp_path / "ours")
    channels = Channels(ours / "tom")
    first = channels.get("127.0.0.1:1")
    assert channels.get("127.0.0.1:1") is first
    authority_module.Authority(ours).issue(TOM, (), 30)
    second = channels.get("127.0.0.1:1")
    assert second is not first
    assert first.get_state() is not grpc.ChannelConnectivity.SHUTDOWN
    await channels.close()
    assert {channel.get_state() for channel in (first, second)} == {grpc.ChannelConnectivity.SHUTDOWN}


def test_a_client_knows_what_nodes_call_its_sessions(directory):
    names = [Channels(tls).client_name(given) for tls in (directory, "") for given in ("desk", "")]
    assert names == ["trader tom/desk", "trader tom", "desk", ""]


def test_only_its_owner_reads_a_key(certificates):
    keys = [certificates / "ours" / name for name in ("ca.key", "tom/tls.key", "a/tls.key")]
    assert {stat.S_IMODE(os.stat(key).st_mode) for key in keys} == {0o600}


@pytest.mark.parametrize(
    "uri",
    [
        *("", "trader/tom", "spiffe://other/trader/tom", "spiffe://matchengine/tom", "spiffe://matchengine/root/tom"),
        *("spiffe://matchengine/TRADER/tom", "spiffe://matchengine/trader/", "spiffe://matchengine/trader/t/m"),
    ],
)
def test_other_uris_name_no_identity(uri):
    with pytest.raises(ValueError, match=r"is not|cannot stand in a certificate"):
        parse_identity(uri)


@pytest.mark.parametrize("identity", [TOM, Identity(AccessRole.NODE, "node_1.A-b")])
def test_an_identity_is_its_uri(identity):
    assert parse_identity(identity.uri) == identity
