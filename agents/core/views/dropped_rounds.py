"""Find the rounds whose answers the operator has dropped from a run's newest model.

Open pages ask for them every few seconds. So the work grows only with the operator's actions, and not with the rounds.
"""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.schemas.shared_model import Rounds
from fedbus.agents.core.views.model_choice import ModelChoice


def dropped_rounds(choice: ModelChoice, visitor: str) -> tuple[Rounds, ...]:
    """Return the rounds in which answers of this visitor do not count. The ranges can overlap."""
    skipped = list(_skipped(choice))
    dropped = list(skipped)
    for number, removal in choice.taken_out.items():
        # Going back to a model from before a removal undoes it.
        if any(rounds.first <= number <= rounds.last for rounds in skipped):
            continue
        dropped += [Rounds(first=earlier, last=earlier) for earlier in removal.rounds]
        # A removal that is only planned has no model yet, and starts from the newest one.
        head = choice.models.get(number, choice.models[choice.newest]).head
        if head and visitor in removal.visitors:
            dropped.append(Rounds(first=head.first_removable, last=number - 1))
    return tuple(dropped)


def _skipped(choice: ModelChoice) -> Iterator[Rounds]:
    """Yield the rounds that the newest model does not descend from, because the operator went back past them."""
    reached = choice.planned
    for number, origin in reversed(choice.went_back.items()):
        if number <= reached:
            yield Rounds(first=origin + 1, last=number - 1)
            reached = origin
