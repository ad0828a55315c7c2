"""A listen key has one life, whichever gateways its requests reach."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.gateways.web.futures.listen_keys import ListenKeys
from matchengine.gateways.web.server.keys import KeyFile, issue_key, remove_key
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.venue.server import leases


class Site:
    def __init__(self, path):
        self.keys = KeyFile(path)
        self.other_key = issue_key(path, 7)
        self.key = issue_key(path, 7)
        self.minutes = 1000
        self.restart_nodes()

    def restart_nodes(self):
        self.node = leases.Leases()

    def gateway(self):
        return ListenKeys(self.keys, SimpleNamespace(now_ms=lambda: self.minutes * 60_000), self.share)

    async def share(self, name, value):
        async def merge():
            return self.node.merge("", name, value)

        return await asyncio.create_task(merge())


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path / "keys")


async def test_a_key_expires_an_hour_after_its_last_renewal_at_any_gateway(site):
    first, second = site.gateway(), site.gateway()
    name = await first.open(site.key)
    of_page = await first.open(site.key, is_page=True)
    site.minutes += 59
    assert await second.renew(site.key) == name
    site.minutes += 59
    assert [await first.find(each) for each in (name, of_page)] == [site.key, None]
    site.minutes += 1
    assert [await each.find(name) for each in (first, second, site.gateway())] == [None] * 3
    assert await first.renew(site.key) == ""
    assert await first.open(site.key) != name


async def test_a_closed_key_ends_everywhere_and_alone(site):
    first, second = site.gateway(), site.gateway()
    name = await first.open(site.key)
    others = [await first.open(site.key, is_page=True), await first.open(site.other_key)]
    await second.close(site.key)
    assert await first.find(name) is None
    site.restart_nodes()
    others.append(await first.open(site.key))
    assert [await site.gateway().find(each) for each in (name, *others)] == [None, site.key, site.other_key, site.key]


async def test_gateways_that_are_asked_at_once_issue_the_same_key(site):
    one, other = await asyncio.gather(site.gateway().open(site.key), site.gateway().open(site.key))
    assert one == other


async def test_a_key_outlives_a_restart_of_everything_but_not_its_api_key(site):
    names = [await site.gateway().open(site.key, is_page=is_page) for is_page in (True, False)]
    site.restart_nodes()
    restarted = site.gateway()
    assert await restarted.find(names[1][:8] + "0" * 16 + names[1][24:]) is None
    assert [await restarted.find(name) for name in names] == [site.key] * 2
    remove_key(site.keys.path, site.key.key)
    assert [await restarted.find(name) for name in names] == [None] * 2


async def test_a_key_that_nobody_remembers_can_be_closed(site):
    name = await site.gateway().open(site.key)
    site.restart_nodes()
    await site.gateway().close(site.key)
    assert (await site.gateway().find(name), await site.gateway().renew(site.key)) == (None, "")


@pytest.mark.parametrize("change", [ListenKeys.close, ListenKeys.open])
async def test_a_gateway_with_an_older_lease_does_not_undo_a_change_after_a_restart_of_the_nodes(site, change):
    old = site.gateway()
    await old.close(site.key)
    name = await old.open(site.key)
    site.restart_nodes()
    site.minutes += 1
    await change(site.gateway(), site.key)
    assert [await each.find(name) for each in (old, site.gateway())] == [None, None]


def test_a_caller_displaces_only_its_own_leases(monkeypatch):
    monkeypatch.setattr(leases, "_MAX_PER_CALLER", 1)
    node = leases.Leases()
    for caller, name in ("light", b"a"), ("heavy", b"b"), ("heavy", b"c"):
        node.merge(caller, name, b"kept")
    assert [node.merge("", name, b"") for name in (b"a", b"b", b"c")] == [b"kept", b"", b"kept"]
    with pytest.raises(InvalidArgumentError, match="value: 65"):
        node.merge("", b"a", bytes(65))
