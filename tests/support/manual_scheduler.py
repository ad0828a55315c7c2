"""A scheduler whose turns and clock a test moves by hand."""

from types import SimpleNamespace


class ManualScheduler:
    def __init__(self, soon=None):
        self.at_end_of_turn = []
        self.soon = soon or self.at_end_of_turn.append
        self.time_s = 0.0
        self.timers = {}

    def now_s(self):
        return self.time_s

    def later(self, delay_s, action):
        key = object()
        self.timers[key] = (self.time_s + delay_s, action)
        return SimpleNamespace(cancel=lambda: self.timers.pop(key, None))

    def advance(self, seconds):
        self.time_s += seconds
        for key, (due_s, action) in list(self.timers.items()):
            if due_s <= self.time_s and self.timers.pop(key, None):
                action()
