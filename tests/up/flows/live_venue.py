"""A test venue whose flows act as they do in real time, while the test decides when they have a turn."""

from msgspec.structs import replace

from matchengine.testing import Venue


class LiveVenue(Venue):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._file = replace(self._file, has_live_flows=True)
