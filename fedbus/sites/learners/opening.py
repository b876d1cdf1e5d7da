"""Choose how a site works with its data: with a privacy budget, with its own code, or with the run's model.

Each way imports its modules only when it is chosen. So a site whose own code reads the data, with a function ``load``,
imports no reader of files and no engine.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from fedbus.artifacts.code_manifest import CodeManifest
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import require_extra
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.wording import SHOWN_DIGEST
from fedbus.own_code.app_check import check_app
from fedbus.own_code.process import CodeProcess
from fedbus.own_code.source import Source, read_source
from fedbus.sites.learner import SiteLearner, SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.learners.code_learner import SiteCodeLearner, check_options
from fedbus.sites.participant import OwnCells, Participant
from fedbus.sites.problems import as_site_problem


class _SumsKind(NamedTuple):
    """The two objects of a site that sends sums instead of trained weights."""

    learner: Callable[[SiteSetup, SiteRun], SiteLearner[Any]]
    participant: type[Participant]


def first_summary(setup: SiteSetup) -> bytes | None:
    """Check that the site's code can be imported. Return the summary of its data, if it needs one.

    It needs none if the code reads the data, or if they are photos that only a run with a teacher can use.
    """
    if setup.budget:
        from fedbus.sites.statistics.private.summary import private_summary

        return private_summary(setup, setup.budget)
    if setup.code:
        with as_site_problem():
            source = read_source(setup.code)
            check_app(source)
            with contextlib.closing(CodeProcess(source, setup.python)) as process:
                process.import_code()
                if "load" in source.functions:
                    check_options(setup, process)
                    return None
    from fedbus.sites.examples.summaries import summary_of
    from fedbus.sites.examples.unlabelled_photos import is_worth_sending, needs_teacher

    try:
        summary = summary_of(setup)
    except SiteProblemError as problem:
        if setup.code or not needs_teacher(setup, problem):
            raise
        return None
    return summary if setup.code or is_worth_sending(summary, setup) else None


def adds_noise(setup: SiteSetup, run: SiteRun) -> bool:
    """Return whether the site adds noise to all it sends, because it has a privacy budget or the run sets an ε."""
    return setup.budget is not None or run.started.config.row_epsilon is not None


def check_terms(setup: SiteSetup, run: SiteRun) -> None:
    """Raise SiteProblemError if the run does not suit the site's options. This reads no data."""
    if run.started.config.teaches_sites:
        _check_terms_of_teaching(setup, run)
    elif adds_noise(setup, run):
        from fedbus.sites.statistics.private.terms import admitted_fit

        admitted_fit(setup, run)


def _check_terms_of_teaching(setup: SiteSetup, run: SiteRun) -> None:
    if adds_noise(setup, run):
        message = "the run takes sums of photos without noise, and --epsilon promises noise on all that leaves"
        raise SiteProblemError("needs_noise", message, hint="to take part, join without --epsilon in a new folder")
    if setup.code:
        message = "the run reads the photos with its own encoder, and would not run this site's code"
        raise SiteProblemError("other_code", message, hint="join with --forget code, and without --code")


def open_learner(setup: SiteSetup, run: SiteRun) -> SiteLearner[Any]:
    """Read the site's data, and return the learner that the run asks for. Raise SiteProblemError if it cannot."""
    source = _agreed_code(setup, run)
    if isinstance(run.manifest, ArtifactManifest):
        # Even if own code reads the data and trains, fedbus exports such a model at the end.
        takes_images = isinstance(run.manifest.model, ImageSpec)
        require_extra("photos" if takes_images else "tables")
    if kind := _sums_kind(setup, run):
        return kind.learner(setup, run)
    # Code with `load` may train on the examples that fedbus would hold out, so the ONNX graph cannot evaluate for it.
    if source and "load" in source.functions:
        return SiteCodeLearner(setup, run, source)
    from fedbus.sites.examples.site_data import read_examples
    from fedbus.sites.learners.graph_learner import GraphLearner

    if source is None:
        return GraphLearner(setup, run)
    # The code trains. The ONNX graph evaluates for it, unless the code does that itself or brings a model without one.
    if "evaluate" in source.functions or isinstance(run.manifest, CodeManifest):
        return SiteCodeLearner(setup, run, source, read_examples(setup, run))
    graph = GraphLearner(setup, run)
    return SiteCodeLearner(setup, run, source, graph.examples, graph)


def cells_to_approve(setup: SiteSetup, run: SiteRun) -> OwnCells | None:
    """Read the data for the approval screen of a fit without noise, and record nothing. Return None for other runs."""
    if not run.started.config.fit or adds_noise(setup, run):
        return None
    with temporary_folder("approval") as folder:
        preview = replace(run, folder=folder, has_approved_small_cells=True)
        try:
            return participant_with(setup, preview, open_learner(setup, preview)).own_cells
        except FedbusError as error:
            # Raising it would tell the coordinator about the data before any approval.
            return OwnCells(invalid_values=[error.message])


def _agreed_code(setup: SiteSetup, run: SiteRun) -> Source | None:
    """Return the site's own code, if it has any. Raise SiteProblemError unless the run names exactly that code."""
    wanted = run.started.config.code_digest or None
    with as_site_problem():
        source = read_source(setup.code) if setup.code else None
    installed = source.digest if source else None
    if installed != wanted:
        theirs = f"code with the digest {wanted[:SHOWN_DIGEST]}" if wanted else "no own code"
        ours = f"{setup.code} with the digest {installed[:SHOWN_DIGEST]}" if installed else "no --code"
        hint = "get the run's code from the coordinator, read it, and name it with --code"
        raise SiteProblemError(
            "other_code",
            f"the run has {theirs}, and this site has {ours}",
            hint=hint if wanted else "join with --forget code, or ask the coordinator to start the run with it",
        )
    if run.started.config.sends_sums and source:
        raise SiteProblemError("other_code", "a fit would not run this site's code", hint="join with --forget code")
    return source


def participant_with(setup: SiteSetup, run: SiteRun, learner: SiteLearner[Any]) -> Participant:
    """Return the site's participant for the result of ``open_learner``."""
    kind = _sums_kind(setup, run)
    return kind.participant(setup, run, learner) if kind else Participant(setup, run, learner)


def _sums_kind(setup: SiteSetup, run: SiteRun) -> _SumsKind | None:
    config = run.started.config
    if config.teaches_sites:
        _check_terms_of_teaching(setup, run)
        from fedbus.sites.photos.learner import PhotoLearner
        from fedbus.sites.photos.participant import PhotoParticipant

        return _SumsKind(PhotoLearner, PhotoParticipant)
    if adds_noise(setup, run):
        from fedbus.sites.statistics.private.learner import NoisyLearner, NoisyParticipant

        return _SumsKind(NoisyLearner, NoisyParticipant)
    if config.is_study:
        from fedbus.sites.statistics.studies.learner import StudyLearner, StudyParticipant

        return _SumsKind(StudyLearner, StudyParticipant)
    if config.table_fit:
        from fedbus.sites.statistics.fits.learner import FitLearner, FitParticipant

        return _SumsKind(partial(FitLearner, name=config.table_fit), FitParticipant)
    if config.has_class_sums:
        from fedbus.sites.learners.head_learner import HeadLearner, HeadParticipant

        return _SumsKind(HeadLearner, HeadParticipant)
    return None
