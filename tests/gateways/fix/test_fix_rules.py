"""The checker of the tests' client notices the mistakes that it is there for."""

import pytest

from fix_rules import Checker
from matchengine.gateways.fix.codec import Message

HEADER = {49: "X", 56: "A", 34: "2", 52: "20270101-00:00:00"}
NEW = {37: "1", 17: "a", 150: "0", 39: "0", 11: "x", 55: "A", 54: "1", 38: "10", 151: "10", 14: "0", 6: "0"}
FILL = NEW | {17: "b", 150: "F", 39: "1", 6: "5", 32: "4", 31: "5", 151: "6", 14: "4"}


@pytest.mark.parametrize(
    ("fields", "mistake"),
    [
        (FILL | {17: "a"}, "ExecID comes again"),
        (FILL | {38: "1.0E+1"}, "38 is not a float"),
        (FILL | {31: None}, "is missing"),
        (FILL | {32: "3"}, "not the sum of the fills"),
        (FILL | {40: "3"}, "StopPx is missing"),
        (FILL | {6: "0"}, "AvgPx does not fit"),
        (FILL | {11: "y"}, "chain of ClOrdIDs"),
        (NEW | {17: "0", 150: "I", 39: "5"}, "does not fit the ExecType"),
        (NEW | {17: "b", 150: "4", 39: "4", 151: "0", 38: None}, "OrderQty is missing"),
        (NEW | {17: "b", 150: "8", 39: "8", 151: "0", 103: "6", 58: "x"}, "open order is called rejected"),
    ],
)
def test_a_wrong_report_behind_a_right_one_is_noticed(fields, mistake):
    checker = Checker()
    checker.check(Message("FIX.4.4", "8", HEADER | NEW))
    with pytest.raises(AssertionError, match=mistake):
        checker.check(Message("FIX.4.4", "8", HEADER | {tag: value for tag, value in fields.items() if value}))
