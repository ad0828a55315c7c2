"""The numbers in the kernel's ``codes.pxd`` are those of the Python modules."""

import re
from pathlib import Path

from matchengine.exchange import client_ids, full_reports, layout, levels, recent_trades, snapshot, types
from matchengine.exchange.reference import snapshot_records

SOURCE = (Path(types.__file__).parent / "kernel" / "codes.pxd").read_text()
#: By the name of the enumeration, which is empty for constants.
CODES = {
    enum: {name: int(number) for name, number in re.findall(r"(\w+) = (-?\d+)", body)}
    for enum, body in re.findall(r"^cdef enum:(?:  # (\w+))?\n((?: .*\n)+)", SOURCE, re.MULTILINE)
}
#: C has one namespace for the members of all enumerations.
PREFIXES = {"ExecType": "EXEC_", "OrdStatus": "STATUS_", "Trail": "TRAIL_", "Peg": "PEG_", "Liquidity": "LIQUIDITY_"}
PREFIXES["MovementKind"] = "MOVEMENT_"
PREFIXES["Limit"] = "OWN_"
MODULES = (types, layout, levels, client_ids, full_reports, recent_trades, snapshot, snapshot_records)


def _python(name):
    (value,) = {getattr(module, name) for module in MODULES if hasattr(module, name)}
    return value


def test_every_number_is_that_of_its_name():
    for enum, codes in CODES.items():
        for name, number in codes.items():
            value = _python(enum)[name.removeprefix(PREFIXES.get(enum, ""))] if enum else _python(name)
            assert number == value, name
    assert sum(map(len, CODES.values())) == SOURCE.count(" = ")


def test_the_kernel_knows_all_commands_rules_limits_and_phases():
    for enum in ("CommandType", "OrdType", "TimeInForce", "OrderFlag", "AttributeFlag", "Phase", "Rule", "Limit"):
        names = {name.removeprefix(PREFIXES.get(enum, "")) for name in CODES[enum]}
        assert names == set(_python(enum).__members__)


def test_the_numbers_of_64_bits_are_equal_too():
    literals = {name: int(text, 0) for name, text in re.findall(r'const \w+ (\w+) "(\w+?)U?LL"', SOURCE)}
    assert literals == {"A_DAY": types.A_DAY, "GATEWAY_REASONS": sum(1 << each for each in types.GATEWAY_REASONS)}
