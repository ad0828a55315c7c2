"""What an exchange publishes to its subscribers: the books and trades of an instrument, the reports of an account.

Every node makes all of it from the batches that it has applied, so a client can go on at any other node.  Nothing here
does I/O; ``venue/server/feeds.py`` sends it.
"""
