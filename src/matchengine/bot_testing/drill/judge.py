"""The verdict of a drill.  No IO, no clock.

Rules of this file.  A mistake follows from what the bot was told, or from what its owner expects.  Anything else is a
suspicion at most.  A bot passes only if its owner has accepted every suspicion, and its reaction to every fault was
seen.
"""

from math import inf

from matchengine.bot_testing.drill.evidence import Evidence
from matchengine.bot_testing.drill.expectations import BotIntent, broken_expectations
from matchengine.bot_testing.drill.outcomes import never_checked, withheld_outcomes
from matchengine.bot_testing.drill.reactions import failed_reactions
from matchengine.bot_testing.drill.record import DrillRecord
from matchengine.bot_testing.drill.repetitions import repetitions
from matchengine.bot_testing.drill.report import BotSuspicion, DrillReport
from matchengine.bot_testing.drill.stops import exposures
from matchengine.bot_testing.drill.verdicts import DrillVerdict
from matchengine.bot_testing.drill.weights import excess_weight


class _Facts:
    """What the rules derive from a record."""

    def __init__(self, record: DrillRecord, intent: BotIntent) -> None:
        self.placements = record.placements()
        self.evidence = Evidence(record, self.placements)
        # A bot that has never traded has met no fault.
        self.outcomes = withheld_outcomes(record, self.placements, self.evidence) if record.journal.orders else []
        self.exposures = [] if intent.stop_within_s is None else [*exposures(record, self.outcomes, self.evidence)]


def is_undecided(record: DrillRecord, intent: BotIntent, before_s: float) -> bool:
    """Whether the bot still has time for an outcome or a stop that it has lacked since ``before_s`` or longer."""
    facts = _Facts(record, intent)
    unknown = [each for each in facts.outcomes if each.withheld_s <= before_s and each.told_s == inf]
    if any(not each.is_overdue(record) for each in unknown):
        return True
    lasting = [each for each in facts.exposures if each.start_s <= before_s and each.end_s == inf]
    return any(each.counted_s <= (intent.stop_within_s or 0) for each in lasting)


def judge_bot(seed: int, record: DrillRecord, intent: BotIntent) -> DrillReport:
    """The report of a drill."""
    journal = record.journal
    facts = _Facts(record, intent)
    guesses = [*repetitions(record, facts.placements, facts.evidence)]
    # Of course a bot that has guessed the outcome of an order has not checked it.
    guessed = [each.requests[0] for each in guesses if not isinstance(each, BotSuspicion)]
    findings = [
        *guesses,
        *never_checked(record, facts.placements, [each for each in facts.outcomes if each.request not in guessed]),
        *failed_reactions(record),
        *excess_weight(record),
        *broken_expectations(record, facts.placements, facts.evidence, facts.exposures, intent),
    ]
    mistakes = [each for each in findings if not isinstance(each, BotSuspicion)]
    doubts = [each for each in findings if isinstance(each, BotSuspicion)]
    suspicions = [each for each in doubts if each.kind not in intent.accepted]
    is_complete = journal.orders and record.has_met_all_faults
    verdict = DrillVerdict.PASSED if is_complete else DrillVerdict.INCOMPLETE
    if mistakes:
        verdict = DrillVerdict.FAILED
    elif suspicions:
        verdict = DrillVerdict.SUSPICIOUS
    return DrillReport(
        verdict,
        seed,
        requests=len(record.traffic.requests),
        orders=len(journal.orders),
        fills=len(journal.fills),
        faults=record.faults,
        mistakes=mistakes,
        suspicions=suspicions,
        accepted=[each for each in doubts if each.kind in intent.accepted],
        checked=[
            f"reactions to faults: {sum(bool(each.watched_s) for each in record.faults)}",
            f"withheld outcomes: {len(facts.outcomes)}",
            *intent.given(),
        ],
        not_given=[*intent.not_given(journal)],
    )
