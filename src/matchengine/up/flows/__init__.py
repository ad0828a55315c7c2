"""What moves a venue's markets: simulated traders, recordings and files of candles, with their clock and past."""

from matchengine import compat

compat.keep_moved(__name__)
