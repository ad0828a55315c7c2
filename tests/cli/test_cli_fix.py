"""``matchengine fix``: mistakes in its options are named before it serves anyone."""

import pytest

from matchengine.cli.fix import fix


def test_the_name_of_a_session_has_to_fit_into_the_log():
    """Otherwise the first Logon of this client would end the gateway."""
    with pytest.raises(ValueError, match="with --comp-id EXCHANGE it has more than 63 characters"):
        fix(session=[55 * "A" + "=1", 56 * "A" + "=1"], comp_id="EXCHANGE", listen="127.0.0.1:1")


def test_there_is_a_client_and_none_is_there_twice(tmp_path):
    with pytest.raises(ValueError, match="there is no client; give --session ALICE=1 or --config FILE"):
        fix()
    (tmp_path / "s.toml").write_text("[sessions.ALICE]\naccount = 1\npassword = 'x'")
    with pytest.raises(ValueError, match="--session ALICE: this client is there twice"):
        fix(session=["ALICE=1"], config=str(tmp_path / "s.toml"))
