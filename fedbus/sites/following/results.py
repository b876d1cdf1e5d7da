"""Leave the results of a run at the site: the scores in its log, and the last models in its folder."""

from __future__ import annotations

import logging
from functools import partial

from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.core.schemas.results import Score
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.sites.following.export import export_models
from fedbus.sites.following.run_feed import RunFeed
from fedbus.sites.following.run_worker import RunWorker
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.participant import Participant, SiteScores

log = logging.getLogger(__name__)


async def keep_results(feed: RunFeed, participant: Participant, worker: RunWorker) -> None:
    """Export the models. A site with a privacy budget has sent only noisy scores, and now logs the exact ones.

    Raises:
        SiteProblemError: a file is in the way. The work folder then has to stay, so that the next start tries again.
    """
    started = participant.run.started
    is_study = started.config.is_study
    try:
        folders = await worker.do("the export", partial(export_models, feed.events, participant))
    except OutputTakenError as error:
        # A site cannot choose another place for it.
        message = f"the {'report' if is_study else 'model'} was not saved: {error.message}"
        raise SiteProblemError("failed", message, hint="move what is in the way, and start the site again") from None
    for number, folder in folders.items():
        result = "the report" if is_study else f"the model of round {number}"
        log.info("%s: %s is in %s", started.run, result, folder)
    if feed.finished and feed.finished.status == "completed" and feed.newest_model:
        scores = await worker.do("scoring", partial(participant.own_scores, feed.newest_model.model))
        for name, score in scores.items():
            log.info("%s: exact scores that stay here, %s: %s", started.run, name, score_in_words(score))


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
