"""The exchange: pure matching of orders, packed commands in and packed reports out.

``types`` has the trading vocabulary, ``layout`` the bytes of commands and reports, and ``codec`` packs them.
``matching_engine`` is the engine.  Its orders are in ``books``, a contract with two implementations: ``reference`` is
written to be read, and ``kernel`` to be fast.  ``snapshot`` has the bytes of the state, and ``decimals`` the way from
decimal strings to integers and back.  The ``treasury`` has assets, funding and busts, and ``movements`` turns reports
into the rows of statements.
"""
