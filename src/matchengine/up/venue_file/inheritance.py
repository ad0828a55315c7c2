"""What a venue file inherits: from the file that it ``extends``, from an ``exchange_info``, and by ``like``."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, Final

from matchengine.up.venue_file.exchange_info import SavedExchangeInfo
from matchengine.up.venue_file.leverage_bracket import saved_brackets
from matchengine.up.venue_file.rehearsal import Rehearsal
from matchengine.up.venue_file.strictness import FOR_BOTH_SIDES
from matchengine.up.venue_file.tables import TomlSource, TomlTable, read_source

#: The files that come with the package, by their names.
BUILT_IN: Final = {
    name: Path(__file__).parent / "examples" / f"{name}.toml"
    for name in ("binance", "crypto", "drill", "stocks", "class", "futures", "drill_futures", "binance_futures")
}
#: These belong to one pair or contract alone.
_NOT_COPIED: Final = ("flow", "reference_price", "exchange_info", "leverage_bracket")
#: Limits that suit only one coin, or one coin at its price, each with the assets that a pair must share to get it.
_LIMITS_OF_ASSETS: Final = {
    "low_price": ("base", "quote"),
    "high_price": ("base", "quote"),
    "min_amount": ("quote",),
    "max_amount": ("quote",),
    "min_quantity": ("base",),
    "max_quantity": ("base",),
    "market_max_quantity": ("base",),
}
#: An ``exchangeInfo`` has no fees.  These are Binance's usual ones.
_BINANCE_FEES: Final = {"fee_mode": "received", "maker_fee": 1000, "taker_fee": 1000}
#: Each makes a flow of a kind of its own, with other keys.
_FLOW_KINDS: Final = ("candles", "file")


def read_whole(path: Path, text: str | None, changes: Sequence[str]) -> TomlTable:
    """The top of a file, with all that it inherits, and with the ``changes`` applied in their order."""
    sources = [read_source(path, text), *(read_source(Path("<change>"), change) for change in changes)]
    values, own = _parts_of(sources[0])
    inherited = TomlTable(sources, (), values)
    read_info = cache(SavedExchangeInfo)
    for count, layer in enumerate([own, *(change.values for change in sources[1:])], 1):
        for read_saved in _saved_pairs, _saved_contracts:
            known = TomlTable(sources[:count], (), values)
            values = _merged(values, read_saved(TomlTable(sources[:count], (), layer), known, read_info))
        values = _merged(values, layer)
    top = TomlTable(sources, (), values)
    for table in top.tables("instruments"):
        if "like" in table:
            _copy_pair(top, inherited, table)
    for table in top.tables("contracts"):
        if "like" in table:
            model = _model_of(table, top.table("contracts"), inherited.table("contracts"))
            top.table("contracts").values[table.name] = _copy_of(model, table, other_assets={"base"})
    return top


def _parts_of(source: TomlSource) -> tuple[dict[str, Any], dict[str, Any]]:
    """The values of the file that a file extends, and its own."""
    own = dict(source.values)
    if "extends" not in own:
        return {}, own
    name = TomlTable([source], (), own).choice("extends", BUILT_IN)
    del own["extends"]
    inherited = _merged(*_parts_of(read_source(BUILT_IN[name])))
    if name == "futures":
        # Files written for 0.6.0 rely on these rules.  "drill_futures" has all those of the example.
        inherited["venue"] = inherited["venue"] | {"strict": True}
    return inherited, own


def _merged(inherited: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Tables are merged key by key.  ``true`` keeps a table of options, and ``false`` removes all but a boolean."""
    replaced = [side_key for key in own for side_key in FOR_BOTH_SIDES.get(key, ())]
    merged = {key: value for key, value in inherited.items() if key not in replaced}
    for key, value in own.items():
        before = merged.get(key)
        if isinstance(before, dict) and isinstance(value, dict):
            is_replaced = key == "flow" and _replaces_flow(before, value)
            merged[key] = dict(value) if is_replaced else _merged(before, value)
        elif value is False and not isinstance(before, bool | None):
            del merged[key]
        elif not (value is True and isinstance(before, dict)):
            merged[key] = value
    return merged


def _replaces_flow(before: Mapping[str, Any], own: Mapping[str, Any]) -> bool:
    """A flow of another kind inherits nothing, unless it chooses what to keep by removing keys with ``false``."""
    is_other_kind = any(kind in own and kind not in before for kind in _FLOW_KINDS)
    return is_other_kind and not any(value is False for value in own.values())


def _tables_in(layer: TomlTable, section: str) -> list[TomlTable]:
    """The tables in a section of a file or a change, without the entries that it removes."""
    entries = layer.values.get(section)
    if not isinstance(entries, dict):
        return []
    return [layer.table(section).table(name) for name, own in entries.items() if isinstance(own, dict)]


def _saved_pairs(layer: TomlTable, known: TomlTable, read_info: Callable[[Path], SavedExchangeInfo]) -> dict[str, Any]:
    """The assets and instruments that the keys ``exchange_info`` of a file or a change add to what is ``known``."""
    tables = _tables_in(layer, "instruments")
    assets: dict[str, dict[str, Any]] = {}
    # The other instruments are named too, so that all keep the order of the file.
    instruments: dict[str, dict[str, Any]] = {table.name: {} for table in tables}
    for table in tables:
        if "exchange_info" not in table:
            continue
        with _reading(table, "exchange_info") as path:
            pair = read_info(path).pair(table.name)
        has_fees = "like" in table or table.name in known.table("instruments")
        instruments[table.name] = pair.keys if has_fees else pair.keys | _BINANCE_FEES
        for asset, decimals in pair.decimals.items():
            if asset not in known.table("assets"):
                assets.setdefault(asset, {"decimals": decimals})
        assets.setdefault(pair.keys["quote"], {})["widen"] = True
    return {"assets": assets, "instruments": instruments} if assets else {}


def _saved_contracts(
    layer: TomlTable, known: TomlTable, read_info: Callable[[Path], SavedExchangeInfo]
) -> dict[str, Any]:
    """The assets and contracts that the keys ``exchange_info`` and ``leverage_bracket`` add to what is ``known``."""
    assets: dict[str, dict[str, Any]] = {}
    contracts: dict[str, dict[str, Any]] = {}
    for table in _tables_in(layer, "contracts"):
        keys = contracts[table.name] = {}
        if "exchange_info" in table:
            with _reading(table, "exchange_info") as path:
                contract = read_info(path).contract(table.name)
            keys.update(contract.keys)
            for asset, decimals in contract.decimals.items():
                if asset not in known.table("assets"):
                    assets[asset] = {"decimals": decimals}
        if "leverage_bracket" in table:
            with _reading(table, "leverage_bracket") as path:
                keys["brackets"] = saved_brackets(path, table.name)
    return {"assets": assets, "contracts": contracts} if any(contracts.values()) else {}


@contextmanager
def _reading(table: TomlTable, key: str) -> Iterator[Path]:
    """The file that a key names.  An error in that file becomes a mistake at the key."""
    path = table.file(key)
    try:
        yield path
    except ValueError as error:
        raise table.mistake(key, str(error)) from None


def _model_of(table: TomlTable, section: TomlTable, inherited: TomlTable) -> TomlTable:
    """The table of the same section that a table is ``like``.  The file may have removed an ``inherited`` one."""
    name = table.text("like")
    if name in inherited and name not in section:
        return inherited.table(name)
    table.require_declared("like", name, section.values, section.name)
    model = section.table(name)
    if "like" in model:
        raise table.wrong("like", "is itself like an instrument; name that one, or declare this one after it")
    return model


def _copy_of(model: TomlTable, table: TomlTable, other_assets: set[str]) -> dict[str, Any]:
    """The keys of a table, and the keys of its model that suit it although it has ``other_assets``."""
    copied = {key: value for key, value in model.values.items() if key not in _NOT_COPIED}
    own = {key: value for key, value in table.values.items() if key != "like"}
    unsuited = [key for key, needed in _LIMITS_OF_ASSETS.items() if other_assets.intersection(needed)]
    # They are left out only after the merge, in which a file may remove them with `false`.
    return _without(unsuited, _merged(copied, own), own)


def _copy_pair(top: TomlTable, inherited: TomlTable, table: TomlTable) -> None:
    """Give an instrument the rules of the one that it is like, and declare its new assets like those of that one."""
    instruments = top.table("instruments")
    model = _model_of(table, instruments, inherited.table("instruments"))
    if "base" in model and "base" not in table:
        raise table.mistake("base", f"is missing; add the asset that {table.name} trades")
    other_assets = {key for key in ("base", "quote") if key in table and table.text(key) != model.text(key, "")}
    instruments.values[table.name] = _copy_of(model, table, other_assets)
    assets = top.table("assets").values
    for key in "base", "quote":
        is_new = key in table and table.text(key) not in assets
        if is_new and model.text(key, "") in assets:
            with table.checking(key):  # here, because no line declares it
                Rehearsal().add_asset(table.text(key), 0)
            assets[table.text(key)] = assets[model.text(key)]


def _without(keys: Sequence[str], merged: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """An instrument and its table ``strict``, without those of the ``keys`` that are not its ``own``."""
    kept = {key: value for key, value in merged.items() if key in own or key not in keys}
    if isinstance(kept.get("strict"), dict):
        own_filters = own.get("strict")
        kept["strict"] = _without(keys, kept["strict"], own_filters if isinstance(own_filters, dict) else {})
    return kept
