"""The exchange: pure matching of orders, packed commands in and packed reports out.

``types`` has the trading vocabulary, ``layout`` defines the bytes of commands and reports, and ``codec`` packs them.
``matching_engine`` is the engine.  It keeps its orders in ``books``, an interface with two implementations:
``reference`` is written to be read, and ``kernel`` to be fast.  ``snapshot`` serializes the state, and ``decimals``
converts between decimal strings and integers.  The ``treasury`` handles assets, funding and busts, and ``movements``
turns reports into the rows of account statements.
"""
