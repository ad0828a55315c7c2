"""What an exchange publishes to its subscribers: the books and trades of an instrument, the reports of an account.

Every node reads it from its journal, so a client can go on at any other node.  ``venue/server/feeds.py`` sends it.
"""
