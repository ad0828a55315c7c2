"""The files of an authority, and what an interrupted renewal leaves behind."""

import os

import pytest

from matchengine.errors import RefusedError
from matchengine.replication.auth.directory import read_credentials
from matchengine.replication.auth.identity import AccessRole, Identity

NODE = Identity(AccessRole.NODE, "a")


@pytest.fixture
def directory(authority_module, tmp_path):
    """An authority with the certificate of one node."""
    authority_module.found_authority(tmp_path, 30).issue(NODE, (), 30)
    return tmp_path


#: `ca.crt` of the authority and of the node, then `ca.key`.
@pytest.mark.parametrize("written", range(3))
def test_after_an_interrupted_renewal_the_earlier_authority_signs(authority_module, directory, monkeypatch, written):
    write, left = authority_module.replace_file, iter(range(written))

    def interrupted(*file, **mode):
        if next(left, None) is None:
            raise KeyboardInterrupt
        write(*file, **mode)

    before = authority_module.Authority(directory)
    monkeypatch.setattr(authority_module, "replace_file", interrupted)
    with pytest.raises(KeyboardInterrupt):
        authority_module.found_authority(directory, 30, renew=True)
    monkeypatch.undo()
    found = authority_module.Authority(directory)
    assert found.current == before.current
    assert read_credentials(found.issue(NODE, (), 30)).identity == NODE
    if written:
        with pytest.raises(RefusedError, match="was interrupted; repeat it"):
            found.retire()
    again = authority_module.found_authority(directory, 30, renew=True)
    again.issue(NODE, (), 30)
    assert again.retire() == 1 + bool(written)
    assert read_credentials(directory / "a").identity == NODE


def test_an_authority_whose_key_is_another_signs_nothing_and_can_be_replaced(authority_module, directory, tmp_path):
    earlier = (directory / "a" / "tls.crt").read_bytes()
    authority_module.found_authority(tmp_path / "other", 30)
    (tmp_path / "other" / "ca.key").replace(directory / "ca.key")
    with pytest.raises(RefusedError, match=r"ca\.key fits no certificate in .+ca\.crt; .+ --renew"):
        authority_module.Authority(directory)
    assert (directory / "a" / "tls.crt").read_bytes() == earlier
    authority_module.found_authority(directory, 30, renew=True)
    assert read_credentials(directory / "a").identity == NODE


@pytest.mark.synced
def test_each_file_is_durable_before_the_next_is_written(authority_module, tmp_path, monkeypatch):
    synced, made = [], tmp_path / "certs"
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append(os.fstat(handle).st_ino))
    authority_module.found_authority(made, 30)
    assert synced == [path.stat().st_ino for path in (tmp_path, made / "ca.crt", made, made / "ca.key", made)]


@pytest.mark.parametrize(
    ("name", "host"),
    [
        ("fix", "nodes.matchengine"),
        ("fix", "a.Nodes.matchengine."),
        ("fix", "*.matchengine"),
        ("nodes.matchengine", "::1"),
    ],
)
def test_a_client_that_listens_cannot_pass_for_a_node(authority_module, directory, name, host):
    with pytest.raises(ValueError, match="could stand for a node"):
        authority_module.Authority(directory).issue(Identity(AccessRole.VIEWER, name), (host,), 30)
