"""The FIX gateway: sessions without IO, and the process that connects them with the exchange."""
