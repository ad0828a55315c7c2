"""The rules by which a node serves its clients: command streams, reads and sessions, without IO.

Everything here is a coroutine or a plain function.  The coroutines await only what :mod:`ingress.contracts`
describes, so they need no particular event loop: asyncio runs them in a node, and the simulator runs the same code.
"""
