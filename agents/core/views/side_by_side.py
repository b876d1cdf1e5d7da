"""Put the scores of three models on the same photos into words, for a site's log, the terminal and READMEs.

``browser_client/src/runs/side_by_side.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.schemas.side_by_side import PooledSideBySide, SideBySide
from fedbus.agents.core.views.chance import shown_change, verdict_on
from fedbus.data.wording import listed, number_of

AGREEMENT_CAVEAT = (
    "Agreement is not accuracy: it counts how often a model repeats an owner's present labels and guesses. That "
    "favours the own model, which has learnt them, and without labels the teacher."
)
HOW_TO_GET_ACCURACY = (
    "For accuracy, label the test photos on the review page, if there are any, or add photos in test/CLASS/."
)
OWN_IS_AHEAD = (
    "An own model is fitted to its owner's mix of classes, so it can score higher there. More labels from all owners "
    "help the shared model."
)
UNCONFIRMED = "Nobody has confirmed these classes with a label, so the model knows them only from the teacher"
MOST_NAMED_CLASSES = 10


def share_text(hits: int, counts: SideBySide) -> str:
    """Format the score of a model with this many hits."""
    return ACCURACY.text(hits / counts.photos)


def figures_text(counts: SideBySide, where: str = "") -> str:
    """Return a text such as "accuracy on 40 test photos: teacher 75.0%, own model 80.0%, shared model 95.0%"."""
    noun = "test photos" if counts.measure == "accuracy" else "training photos"
    models = {"teacher": counts.teacher, "own model": counts.own, "shared model": counts.shared}
    figures = ", ".join(f"{name} {share_text(hits, counts)}" for name, hits in models.items())
    return f"{counts.measure} on {number_of(counts.photos, noun)}{where}: {figures}"


def pooled_text(pool: PooledSideBySide) -> str:
    """Return ``figures_text`` with the number of sites."""
    return figures_text(pool, f" at {number_of(len(pool.users), 'sites')}")


def contents_text(head: HeadCounts | None) -> str:
    """Return a text such as "82 photos of 2 sites", or "" for a model without sums of sites.

    It includes the sums that stand from earlier rounds, which the updates of a round do not show.
    """
    if not (head and head.sites):
        return ""
    return f"{number_of(head.answers, 'photos')} of {number_of(len(head.sites), 'sites')}"


def remarks_on(counts: SideBySide) -> tuple[str, ...]:
    """Return remarks on what the shared model has gained, or why agreement cannot show that."""
    if counts.measure == "agreement":
        return AGREEMENT_CAVEAT, HOW_TO_GET_ACCURACY
    comparison = comparison_text(counts, teacher="the teacher", own="the own model")
    return (comparison, OWN_IS_AHEAD) if counts.own > counts.shared else (comparison,)


def comparison_text(counts: SideBySide, *, teacher: str, own: str) -> str:
    """Compare the shared model's accuracy with that of the two models with these names."""
    leads = {teacher: _lead(counts, counts.teacher), own: _lead(counts, counts.own)}
    sentences = []
    clear = [f"{lead} {rival}" for rival, lead in leads.items() if lead]
    unclear = [rival for rival, lead in leads.items() if not lead]
    if clear:
        sentences.append(f"In accuracy, the shared model is {', and '.join(clear)}.")
    if unclear:
        rivals = " or ".join(unclear)
        sentences.append(f"There are too few test photos to tell whether the shared model beats {rivals}.")
    return " ".join(sentences)


def _lead(counts: SideBySide, hits: int) -> str:
    """Return a text such as "12.5 points above", or "" if chance can explain the shared model's gain or loss."""
    before = hits / counts.photos
    after = counts.shared / counts.photos
    verdict = verdict_on(ACCURACY, before, after, counts.photos)
    if verdict == "unclear":
        return ""
    points = 100 * abs(shown_change(ACCURACY, before, after))
    return f"{points:.1f} points {'above' if verdict == 'gain' else 'below'}"


def unconfirmed_text(names: Sequence[str]) -> str:
    """Return a sentence on the classes without any owner's label, or "" if there are none."""
    return f"{UNCONFIRMED}: {listed(names, MOST_NAMED_CLASSES)}." if names else ""
