"""Lets several threads decode into the same class.

At the first use of a class, msgspec analyses its fields, and stores the result on the class before it is complete.  A
thread that decodes into that class meanwhile crashes the process.  So every type with a class in it has to pass through
:func:`prepared` on its way to msgspec.
"""

from typing import Final

import msgspec

from matchengine.util.locks import RLock

#: Reentrant, because the analysis evaluates users' annotations.
_ANALYSIS: Final = RLock()


def prepared[K](kind: K) -> K:
    """The same type, once msgspec has analysed all classes in it; raises TypeError if msgspec cannot decode it."""
    with _ANALYSIS:
        msgspec.json.Decoder(kind)
    return kind
