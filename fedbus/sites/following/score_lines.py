"""Put a model's scores into words for the site's own log."""

from __future__ import annotations

from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.core.schemas.results import Score
from fedbus.sites.participant import SiteScores


def round_line(measured: SiteScores) -> str:
    """Describe a round's scores, and why they are not sent, if so."""
    event = measured.message.event
    if event.problem == "last_only":
        # A run with noise scores only its last model, to save privacy budget.
        return f"round {event.round} is done"
    parts = []
    if measured.score:
        parts.append(score_in_words(measured.score))
    if measured.alone:
        parts.append(f"local-only: {score_in_words(measured.alone)}")
    if event.problem:
        parts.append(f"no scores are sent, because {PROBLEMS[event.problem]}")
    return f"round {event.round} at this site: {'; '.join(parts)}"


def score_in_words(score: Score) -> str:
    """List the measures of a score."""
    parts = [score.metric.named(score.value)] if score.value is not None else []
    others = {"loss": score.loss, "AUC": score.auc, **score.metrics}
    parts += [f"{name} {value:.4g}" for name, value in others.items() if value is not None]
    return ", ".join(parts)
