"""Standalone modules that give the process of a bot the clock of the market.  They need Python 3.9 or later."""

import os

from .link import LINK_VARIABLE

if LINK_VARIABLE in os.environ and not __name__.startswith("matchengine."):
    from .installation import install

    install()
