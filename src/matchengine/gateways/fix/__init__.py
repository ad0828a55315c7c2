"""The FIX 4.4 gateway: sessions without IO, and the process that connects them with the exchange."""
