"""How long ago a node knew a leader at work."""

from matchengine.replication.backends.native.native_backend import LeaderContact
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.types import Role

FOLLOWS_NOBODY = SoftState(Role.FOLLOWER, 1, "", "")
FOLLOWS = SoftState(Role.FOLLOWER, 2, "n2", "h:2")
LEADS = SoftState(Role.LEADER, 3, "n1", "h:1")


class Clock:
    now = 50.0

    def __call__(self):
        return self.now


def test_a_contact_is_never_then_the_leaders_then_ones_own():
    clock = Clock()
    contact = LeaderContact(10, clock)
    contact.note(FOLLOWS_NOBODY)
    assert contact.age_ms(700) is None
    contact.note(FOLLOWS)
    assert contact.age_ms(7) == 70
    contact.note(LEADS)
    clock.now += 3600
    assert contact.age_ms(0) == 0
    contact.note(FOLLOWS_NOBODY)
    clock.now += 2
    assert contact.age_ms(360_200) == 2000, "one's own leadership was a contact"
    contact.note(FOLLOWS)
    assert contact.age_ms(5) == 50


def test_votes_for_others_are_no_contact_with_a_leader():
    """The core waits anew after each vote that it gives, and so after every election that nobody wins."""
    clock = Clock()
    contact = LeaderContact(10, clock)
    contact.note(FOLLOWS)
    contact.note(FOLLOWS_NOBODY)
    assert contact.age_ms(80) == 800
    clock.now += 60
    assert contact.age_ms(5) == 60_000


def test_a_candidate_knows_no_leader():
    contact = LeaderContact(10, Clock())
    contact.note(SoftState(Role.CANDIDATE, 2, "", ""))
    assert contact.age_ms(3) is None
