"""Check that a protected run has kept to the privacy that it reports. This needs no key and no object.

In each round, a helper gives two replies: first which seals it can open, and then the noisy sum of the masks.

Without the helpers' keys, a replay cannot repeat their replies. It checks their signed statements, and that each sum
keeps to them. It cannot check that a helper opened the seals or drew its noise honestly.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.core.rounds.aggregation import RunAggregation
from fedbus.agents.core.rounds.helper_rules import check_joined
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    MasksSummed,
    ModelPublished,
    RoundPlanned,
    RunStarted,
    SealsChecked,
)
from fedbus.agents.core.schemas.protection import MASKED
from fedbus.agents.core.views.contents import contents_of
from fedbus.bus.schemas.envelope import Stored
from fedbus.data.wording import number_of
from fedbus.replays.outcome import Replay

ComparedValues = tuple[str, object, object]
"""What is compared, its recorded value, and the expected value. Unequal values count as a difference.

So a broken rule is reported with a text as the expected value, such as "at least 3", which never equals the recorded.
"""


def replay_helpers(started: RunStarted, events: Iterable[Stored], outcome: Replay) -> None:
    """Check the run's helpers, if it has any. Add the differences and the run's privacy to ``outcome``."""
    if protection_of(started.config).helpers:
        helpers = _HelpersReplay(started)
        for stored in events:
            helpers.check(stored, outcome)
        outcome.privacy = helpers.summary
        outcome.differences.sort(key=lambda difference: difference.sequence)


class _HelpersReplay:
    """Follows the rounds of a protected run, and counts the sums that each user is in."""

    def __init__(self, started: RunStarted) -> None:
        self._started = started
        self._terms = terms_of(started.config)
        self._run = RunAggregation(started)
        self._joined: set[str] = set()
        """The helpers that have published a statement."""
        self._summed: set[int] = set()
        """The rounds for which any helper has published a sum."""
        self._participations = Counter[str]()
        """The number of such rounds in which each user's update counted."""

    def check(self, stored: Stored, outcome: Replay) -> None:
        """Compare an event of a helper, ``round.planned`` or a model with the earlier events."""
        data = stored.event.data
        findings: list[ComparedValues] = []
        is_of_helper = isinstance(data, HelperJoined | SealsChecked | MasksSummed)
        outcome.checked["helper"] += 1 if is_of_helper else 0
        match data:
            case HelperJoined():
                findings = self._statement(data)
            case RoundPlanned():
                # Every helper must have signed the run's privacy settings before any round is planned.
                missing = ", ".join(name for name in self._terms.helpers if name not in self._joined)
                findings = [(f"helpers without a statement before round {data.round}", missing or None, None)]
            case SealsChecked() | MasksSummed():
                findings = self._check_reply(data, self._run.round(data.round).state)
            case ModelPublished():
                findings = self._privacy(data, self._run.round(data.round).state)
            case _:
                pass
        for finding in findings:
            outcome.compare(stored.sequence, "helper", *finding)
        # Apply the event only now, so that the checks above have seen the round as it was before.
        self._run.fold(stored)

    @property
    def summary(self) -> str:
        """The privacy that follows from the sums so far, and what a replay cannot check."""
        most = max(self._participations.values(), default=0)
        terms = self._terms
        who = "A user"
        has_visitors = contents_of(self._started).places
        if has_visitors:
            # With visitors, a "user" is only a place. The events do not show how often one browser took part, so this
            # assumes the most that the terms allow.
            who = "A visitor whose browser keeps to the terms"
            most = min(len(self._summed), terms.max_participations)
        epsilon = terms.epsilon_after(most)
        spent = (
            "without differential privacy, so there is no ε"
            if epsilon is None
            else f"so ε = {epsilon:g} and δ = {terms.delta:g}"
        )
        if self._started.simulated is not None:
            limit = "Simulated privacy, no protection."
        else:
            limit = "The events cannot show that the helpers drew honest noise, or whose keys signed their statements."
        return f"{who} counts in at most {number_of(most, 'sums')}, {spent}. {limit}"

    def _statement(self, data: HelperJoined) -> list[ComparedValues]:
        """Record that a helper has joined, and return a difference if its signed statement is invalid."""
        self._joined.add(data.helper)
        try:
            check_joined(self._started, data)
        except StatementError as error:
            return [(f"the statement of the helper {data.helper}", data.signed.statement, error.message)]
        return []

    def _check_reply(self, data: SealsChecked | MasksSummed, state: RoundState) -> list[ComparedValues]:
        """Check that a helper answers in its turn, and that a sum keeps to the terms."""
        if state.helper_replies is None:
            # This round only removes visitors' earlier contributions from the model. It has no updates and needs no
            # helper, so an answer has no effect.
            return []
        is_sum = isinstance(data, MasksSummed)
        what = f"the {'sum' if is_sum else 'check'} of the helper {data.helper} in round {data.round}"
        if data.helper not in self._terms.helpers:
            return [(what, "an answer", "no such helper")]
        # Seals are checked after the round has closed. Its users are final only when all helpers have done that.
        if state.planned is None or state.closed is None or (is_sum and not state.helper_replies.are_checked):
            return [(what, "an answer", "none before the round's users are final")]
        if not isinstance(data, MasksSummed):
            return []
        findings: list[ComparedValues] = [
            (f"{what} (inputs)", data.inputs, state.inputs_digest()),
            (f"{what} (bytes)", data.sum.size, encoded_size(MASKED, state.planned.values)),
        ]
        if len(state.counted) < self._terms.min_users:
            findings.append((f"{what} (users)", len(state.counted), f"at least {self._terms.min_users}"))
        if data.round not in self._summed:
            # Even a round that fails afterwards may have revealed its sum.
            self._summed.add(data.round)
            self._participations.update(state.counted.keys())
            most = self._terms.max_participations
            for user in state.counted:
                count = self._participations[user]
                if count > most:
                    findings.append((f"the sums with {user} up to round {data.round}", count, f"at most {most}"))
        return findings

    def _privacy(self, data: ModelPublished, state: RoundState) -> list[ComparedValues]:
        """Check that a model has the sums of all helpers, and reports the noise and the ε that follow from them."""
        if state.helper_replies is None:
            # This round only removes earlier contributions and has no helpers, so it must not contain any update.
            return [(f"the updates of round {data.round}, which takes labels out", data.updates, 0)]
        terms = self._terms
        where = f"of round {data.round}"
        missing = ", ".join(name for name in terms.helpers if name not in state.helper_replies.sums)
        findings: list[ComparedValues] = [(f"helpers without a sum for the model {where}", missing or None, None)]
        planned = state.planned.protection if state.planned else None
        if data.privacy is None or planned is None:
            return [*findings, (f"the privacy {where}", None, "that of a round with secure aggregation")]
        # ``round.planned`` counts each user's tasks, even those whose updates reached no sum. So the run may report
        # a larger ε than the sums require, but never a smaller one.
        most = max([planned.participations, *self._participations.values()])
        expected = {
            "noise": terms.noise,
            "clip_norm": planned.clip_norm,
            "epsilon": terms.epsilon_after(most),
            "delta": terms.delta,
        }
        for name, value in expected.items():
            findings.append((f"the {name} {where}", getattr(data.privacy, name), value))
        return findings
