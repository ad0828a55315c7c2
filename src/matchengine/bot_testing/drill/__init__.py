"""An exchange that tests a bot: a market behind a proxy that injects faults, and a report of the bot's mistakes."""
