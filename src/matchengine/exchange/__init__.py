"""The exchange: pure matching of orders, packed commands in and packed reports out.

``types`` has the trading vocabulary, ``layout`` the bytes of commands and reports, ``codec`` packs and unpacks them,
``matching_engine`` is the engine itself, ``kernel`` has its order books and the matching, ``snapshot`` the bytes of its
state, ``decimals`` the way from decimal strings to integers and back.  ``reference_book`` is a second implementation
for tests, written to be read.  ``base_engine`` has what both share: headers of batches, time and instruments.
"""
