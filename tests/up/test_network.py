"""The addresses that students are told, and the certificate of ``https = true``."""

from matchengine.gateways.web.serving import certificate_in
from matchengine.up import network
from matchengine.up.venue_file.reading import read_venue


def test_the_certificate_follows_the_addresses_of_the_machine_and_otherwise_stays(tmp_path, monkeypatch):
    up = read_venue(tmp_path / "class.toml", 'venue = { web = "0.0.0.0:8443", https = true }').up
    made = []
    for host in ("192.0.2.1", "192.0.2.1", "192.0.2.2"):
        monkeypatch.setattr(network, "_own_hosts", lambda _, host=host: [host])
        network.prepare_certificate(up)
        certificate_in(str(up.https))
        assert network.web_urls(up, up.web) == [f"https://{host}:8443/"]
        made.append(((up.https / "tls.crt").read_text(), (up.https / "ca.crt").read_text()))
    assert (made[0] == made[1], made[1][0] == made[2][0], made[1][1] == made[2][1]) == (True, False, True)

    # The certificate of a school names the host that browsers have to ask for.
    text = 'venue = { web = "0.0.0.0:8443", https = "class-data/certificates/web" }'
    monkeypatch.setattr(network, "_own_hosts", lambda _: ["192.0.2.3"])
    network.prepare_certificate(other := read_venue(tmp_path / "other.toml", text).up)
    assert network.web_urls(other, other.web) == ["https://192.0.2.2:8443/"]
