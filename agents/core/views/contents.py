"""Describe what a run has, so that tables, reports and displays need not know the kinds of runs.

``browser_client/src/runs/contents.ts`` does the same for the dashboard. ``tests/vectors/run_views.json`` has the
expected results for both.
"""

from __future__ import annotations

from dataclasses import dataclass

from fedbus.agents.core.learning.task_types import TaskTraits, traits_of
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.measures import ACCURACY, AGREEMENT, Measure
from fedbus.agents.core.schemas.visitors import SURVIVED_FAILURES
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE


@dataclass(frozen=True)
class RunContents(TaskTraits):
    """The capabilities of a run, besides those of its task type. Views store it as ``has``, to read ``has.labels``.

    Attributes:
        labels: the server has the labels of the users' examples.
        labeller: another model has chosen these labels, so a prediction agrees or differs, and is not right or wrong.
        true_classes: despite a labeller, the held-out photos have their true classes.
        untrained_base: a labeller teaches a new head, so the predictions of the base model mean nothing.
        held_out: the server has held-out examples.
        predictions: clients predict their examples before they train. A simulation can skip that.
        user_figures: each update reports its predictions, losses, counts and times. A masked update does not.
        masks: the server gets only the sum of each round, with or without noise.
        helpers: the names of the helpers. Empty without masks.
        backdoor: evaluations measure the backdoor of an attack.
        places: the tasks of a round are places that any client may take. So the client identifies a participant, and
            the task's user does not. Free places are normal, and the run can drop a round and go on.
        pace: rounds take a foreseeable time, so speeds, progress bars and the time left mean something.
        shared_model: web pages use one of the run's models while it goes on. The run can withhold a new model from
            them, and return to an earlier one.
        interim_models: the model of each round is a result. Otherwise only the last one is, and the run ends when it
            has converged.
        rounds_on_request: after each model, the run waits until an operator requests the next round. The newest model
            is always the result, because it has the newest labels.
        coefficients: the result is a table of statistical estimates, computed from sums over rows.
        study: the result is a paper with all analyses of a plan. There is no model to score or to export.
        side_by_side: sites score each model beside a teacher and their own models, on labels that change. So an
            evaluation has no single score, and rounds cannot be compared.
        training_steps: clients take gradient steps, so the training settings apply and updates can be clipped.
    """

    labels: bool = True
    labeller: bool = False
    true_classes: bool = False
    untrained_base: bool = False
    held_out: bool = True
    predictions: bool = True
    user_figures: bool = True
    masks: bool = False
    helpers: tuple[str, ...] = ()
    backdoor: bool = False
    places: bool = False
    pace: bool = True
    shared_model: bool = False
    interim_models: bool = True
    rounds_on_request: bool = False
    coefficients: bool = False
    study: bool = False
    side_by_side: bool = False
    training_steps: bool = True

    @property
    def named_users(self) -> bool:
        """Whether the users are sites: a fixed list of users who keep their examples, and score each model on them."""
        return not self.labels and not self.places

    @property
    def evaluations(self) -> bool:
        """Whether an evaluation follows each model. A study has none, nor do visitors without held-out examples."""
        return not self.study and (self.held_out or not self.places)

    @property
    def best_round(self) -> bool:
        """Whether the rounds compete for the result. Otherwise it is the last model, or the shared one."""
        return self.interim_models and not self.shared_model and not self.rounds_on_request

    @property
    def reported_accuracy(self) -> bool:
        """Whether clients report how often the model was right: on a task's examples, or as judged by a visitor."""
        return self.predictions or self.places

    def worded(self, measure: Measure) -> Measure:
        """Return a measure on the held-out examples under the name that texts about this run give it."""
        return measure if self.true_classes else self.worded_on_own(measure)

    def worded_on_own(self, measure: Measure) -> Measure:
        """Return a measure on the users' own examples under the name that texts about this run give it."""
        return AGREEMENT if self.labeller and measure is ACCURACY else measure

    def only_guesses(self, number: int) -> bool:
        """Return whether the model of this round is an untrained head. Displays leave out its scores."""
        return self.untrained_base and number == 0

    def survives(self, code: str | None) -> bool:
        """Return whether the run goes on after a round has failed with this code."""
        return (self.places or self.rounds_on_request) and code in SURVIVED_FAILURES

    @property
    def user_counts(self) -> bool:
        """Whether the server learns how many examples each task has trained. Sites and visitors report a weight."""
        return self.labels and self.user_figures

    @property
    def user_predictions(self) -> bool:
        """Whether the server learns what the model predicts for each user's examples."""
        return self.predictions and self.user_figures


BEFORE_START = RunContents(**vars(traits_of(DEFAULT_TASK_TYPE)))
"""What a view assumes until it has ``run.started``."""


def contents_of(started: RunStarted) -> RunContents:
    """Return what the run with this start has."""
    config = started.config
    protection = config.protection
    population = config.population
    has_labeller = config.labelling.provider != "truth" and not population.keeps_examples
    # Class sums start from a new head, unless they continue another run.
    has_new_head = started.new_head or (config.has_class_sums and started.forked_from is None)
    skips_predictions = started.simulated is not None and not started.simulated.has_predictions
    return RunContents(
        **vars(traits_of(config.kind)),
        labels=not population.keeps_examples,
        labeller=has_labeller,
        true_classes=started.true_classes,
        untrained_base=has_labeller and has_new_head,
        held_out=config.has_held_out,
        predictions=not population.keeps_examples and not skips_predictions,
        user_figures=protection is None,
        masks=protection is not None,
        helpers=protection.helpers if protection else (),
        backdoor=config.attack is not None and config.attack.kind == "backdoor",
        places=population.takes_places,
        pace=not population.keeps_coming,
        shared_model=population.shares_model,
        interim_models=not config.learning.converges,
        rounds_on_request=config.rounds_on_request,
        coefficients=config.fit is not None,
        study=config.is_study,
        side_by_side=config.teaches_sites,
        training_steps=not config.sends_sums,
    )


def scores_complete_rows(started: RunStarted) -> bool:
    """Return whether the run's scores leave out any test rows with a missing value, which a linear model refuses."""
    if started.config.sites:
        return started.config.table_fit == "linear"
    return started.simulated is not None and started.simulated.incomplete_rows > 0


def is_for_estimates(started: RunStarted) -> bool:
    """Return whether the run is a linear fit, which is for estimates rather than predictions."""
    return started.config.fit == "linear"
