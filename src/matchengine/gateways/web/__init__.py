"""The web gateway: the exchange by REST and WebSocket, with the conventions of Binance's spot market, and a page.

It is a process of its own on top of :mod:`matchengine.client`, and keeps nothing that must survive it.
``docs/specifications/binance-api.md`` says what it answers.
"""
