"""Lets a command declare the type of its result."""

from typing import Any, ForwardRef, evaluate_forward_ref, get_args, get_origin


class Returns[R]:
    """A base class by which a command declares its result: ``class Claim(msgspec.Struct, Returns[Job | None])``.

    ``apply(Claim())`` then has that type for type checkers, and its result is decoded as that type.  So a machine whose
    commands all declare their results can be a ``Machine[Command, object]``.  It adds no field, and changes nothing
    that is stored or sent.  :class:`matchengine.testing.CheckedMachine` checks that ``execute`` keeps to it.
    """

    __slots__ = ()


def declared_result(command_type: type[Returns[Any]]) -> Any:
    """The ``R`` of the nearest base ``Returns[R]``; raises TypeError if the class has not named one."""
    for owner in command_type.__mro__:
        for base in owner.__dict__.get("__orig_bases__", ()):
            if get_origin(base) is Returns:
                (result,) = get_args(base)
                return evaluate_forward_ref(result, owner=owner) if isinstance(result, ForwardRef) else result
    name = command_type.__name__
    raise TypeError(f"command: {name} does not name its result; write `class {name}(Struct, Returns[Result])`")
