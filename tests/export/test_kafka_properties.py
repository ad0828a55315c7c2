"""What ``matchengine export kafka`` says of its arguments, without a broker."""

import pytest

from command_line import run_here
from matchengine.cluster.processes import free_addresses

SECRET = "s3cret"


@pytest.mark.parametrize(
    ("arguments", "line", "code", "said"),
    [
        ("BROKER", "# nothing", 3, "Connection refused"),
        ("BROKER", f"ssl.key.password {SECRET}", 2, "line 2 is not of the form name=value"),
        ("BROKER", "transactional.id = mine", 2, "line 2: the exporter sets transactional.id itself"),
        ("BROKER", f"ssl.truststore.password={SECRET}", 2, "ssl.truststore.password"),
        ("BROKER", f"security.protocol={SECRET}", 2, 'Invalid value "***"'),
        ("BROKER", "security.protocol=ssl\nssl.ca.location=absent", 2, "ssl.ca.location"),
        ("BROKER", "acks=1", 2, "`acks` must be set to `all`"),
        ("BROKER", "stats_cb=1", 2, "stats_cb"),
        ("BROKER --properties absent", "", 2, "--properties absent: cannot be read: No such file"),
        ("BROKER --prefix a/b", "", 2, "--prefix 'a/b' is not"),
        ("BROKER,", "", 2, "BROKERS: '' is not of the form host:port"),
        (f"me:{SECRET}@BROKER", "", 2, "belong in --properties"),
    ],
)
def test_a_message_has_the_rule_and_no_secret(tmp_path, monkeypatch, capfd, arguments, line, code, said):
    (tmp_path / "file").write_text(f"sasl.password = {SECRET}\n{line}\n")
    monkeypatch.setenv("MATCHENGINE_KAFKA_PROPERTIES", str(tmp_path / "file"))
    broker, node = free_addresses(2)
    done = run_here(
        "export", "kafka", *arguments.replace("BROKER", broker).split(), "--addresses", node, "--timeout", 0
    )
    assert (done.code, said in done.err, SECRET in done.out + done.err) == (code, True, False), done.err
    assert capfd.readouterr().err == ""
