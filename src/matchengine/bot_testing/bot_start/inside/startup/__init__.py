"""The directory on the PYTHONPATH of a bot.  Any further module here could hide a module of the bot."""
