"""Certificates of one cluster, of a stranger, and one that has ended."""

from datetime import timedelta

import pytest

from matchengine.replication.auth.identity import AccessRole, Identity

CLIENTS = {
    "gus": AccessRole.GUEST,
    "vera": AccessRole.VIEWER,
    "tom": AccessRole.TRADER,
    "eve": AccessRole.TRADER,
    "fay": AccessRole.FUNDER,
    "ada": AccessRole.ADMIN,
}
NODES = ("a", "b", "c")


@pytest.fixture(scope="session")
def authority_module():
    pytest.importorskip("cryptography", reason="cryptography is not installed; it makes the certificates")
    from matchengine.replication.auth import authority

    return authority


def fill(authority):
    """Certificates for all clients and nodes."""
    for name, role in CLIENTS.items():
        authority.issue(Identity(role, name), (), 30)
    for name in NODES:
        authority.issue(Identity(AccessRole.NODE, name), (), 30)


@pytest.fixture(scope="session")
def certificates(authority_module, tmp_path_factory):
    """A directory with ``ours``, ``theirs`` and ``ended``; tests must not change it."""
    directory = tmp_path_factory.mktemp("certificates")
    for name in ("ours", "theirs"):
        fill(authority_module.found_authority(directory / name, 30))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(authority_module, "_EARLIER", timedelta(days=5))
        ours = authority_module.Authority(directory / "ours")
        ours.issue(Identity(AccessRole.ADMIN, "ended"), (), -1)
    return directory
