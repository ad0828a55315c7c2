"""Explains why a machine cannot have an ``__init__``, where msgspec only says that a struct cannot.

msgspec refuses it before any ``__init_subclass__`` runs, so only a metaclass sees the error.

Rule of this file: machines keep msgspec's metaclass, because one of ours would conflict with a program's own.  Ours
comes with a further base, and both are gone when the class statement ends.
"""

from typing import Any

import msgspec


class _Explaining(msgspec.StructMeta):
    def __new__(mcs, name: str, bases: tuple[type, ...], namespace: dict[str, Any], **options: Any) -> Any:
        real_bases = tuple(each for each in bases if each is not _EXPLAINED)
        try:
            return msgspec.StructMeta(name, real_bases, namespace, **options)
        except TypeError as error:
            if "define __init__" not in str(error):
                raise
            raise TypeError(
                f"machine: {name} has an __init__, but a machine's constructor is made from its fields. Declare each "
                "attribute as a field with its start value, as in `total: int = 0`. To derive other attributes from "
                "the fields, write __post_init__ and give the class the option dict=True"
            ) from None


_EXPLAINED: type = msgspec.StructMeta.__new__(_Explaining, "Explained", (msgspec.Struct,), {})


def explaining_init(alias: Any) -> Any:
    """The same ``Machine[Command, Result]``, as a base whose class statement explains an ``__init__``."""
    plain_entries = type(alias).__mro_entries__

    def entries(bases: tuple[object, ...]) -> tuple[type, ...]:
        plain: tuple[type, ...] = plain_entries(alias, bases)
        has_other_metaclass = type.__subclasses__(msgspec.StructMeta) != [_Explaining]
        return plain if has_other_metaclass else (*plain, _EXPLAINED)

    alias.__mro_entries__ = entries
    return alias
