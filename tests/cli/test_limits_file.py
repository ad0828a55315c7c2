"""Files with limits of accounts, as people save them."""

import pytest

from matchengine.cli.limits_file import check_limits, read_limits
from matchengine.errors import InputError
from matchengine.exchange.instruments import Instrument

LISTED = {"ACME": Instrument(1, "ACME", 2, 1, 5, 1)}


def changes_in(tmp_path, text, ignore=()):
    (path := tmp_path / "limits.csv").write_text(text)
    changes = read_limits(path, ignore)
    check_limits(path, changes, LISTED)
    return changes


def test_a_spreadsheet_with_semicolons_a_title_and_other_columns(tmp_path):
    text = "\ufeffLimits\r\nAccount;Client;Symbol;Blocked;Max Orders;Max Position;Note\r\n"
    text += "7;a;;FALSE;100;;new\r\n\r\n7;a;ACME;;;2,5;\r\n8;b;ACME;;;None;\r\n9;c;;;;;\r\n"
    assert changes_in(tmp_path, text, ["client"]) == {
        3: {"account": 7, "symbol": "", "blocked": False, "max_orders": 100},
        5: {"account": 7, "symbol": "ACME", "max_position": "2.5"},
        6: {"account": 8, "symbol": "ACME", "max_position": ""},
    }


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("account,max_orders,max_rat\n7,1,1\n", "line 2: the column max_rat is not one of account, symbol, blocked"),
        ("account,max_orders\n7,1\n8,1\n7,2\n", "line 4: account 7 has another max_orders in line 2"),
        ("account,max_orders\n7,\n", "no row has a limit"),
        ("account,blocked\n7,x\n", "line 2: blocked 'x' is not one of true, yes"),
        ("account,symbol,max_position\n7,ACNE,1\n", "line 2: symbol 'ACNE' is not listed"),
        ("account,symbol,max_position\n7,ACME,1\n8,ACME,0.01\n", "line 3: max_position: '0.01' breaks the rule"),
        ("account,symbol,max_orders\n7,ACME,1\n", "line 2: max_orders: this holds for all instruments"),
        ("account,max_position\n7,1\n", "line 2: max_position: this needs the symbol"),
    ],
)
def test_a_mistake_is_named_with_its_line(tmp_path, text, cause):
    with pytest.raises(InputError, match=cause):
        changes_in(tmp_path, text)
