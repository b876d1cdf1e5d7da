"""Score a labeller's guesses against the true classes of the photos."""

from __future__ import annotations

from collections.abc import Mapping

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.data.labeller_score import LabellerScore


def labeller_name(spec: LabellingSpec) -> str:
    """Return the name under which a labeller's score is stored."""
    return spec.model if spec.provider in ("model", "openai") else spec.provider


def score_labeller(
    spec: LabellingSpec, truth: Mapping[str, str], *, guesses: Mapping[str, str], labels: Mapping[str, str]
) -> LabellerScore:
    """Count the right guesses. All mappings have classes by id, and ``labels`` are the guesses that were sure."""
    return LabellerScore(
        labeller=labeller_name(spec),
        images=len(truth),
        right=len(guesses.items() & truth.items()),
        labelled=len(labels),
        labelled_right=len(labels.items() & truth.items()),
    )
