"""Starts an unedited Python bot, with Binance's hosts redirected to a venue and a guard on its connections."""
