"""Leave the results of a finished run in the site's folder and log."""

from __future__ import annotations

import logging
from functools import partial

from fedbus.bus.process.outputs import OutputTakenError
from fedbus.sites.following.export import export_models
from fedbus.sites.following.run_feed import RunFeed
from fedbus.sites.following.run_worker import RunWorker
from fedbus.sites.following.score_lines import score_in_words
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.participant import Participant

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
