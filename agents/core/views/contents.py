"""Say what a run has, so that tables, reports and displays need not know the kinds of runs.

``browser_client/src/runs/contents.ts`` does the same for the dashboard. ``tests/vectors/run_views.json`` has the
expected results for both.
"""

from __future__ import annotations

from dataclasses import dataclass

from fedbus.agents.core.learning.task_types import TaskTraits, traits_of
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.visitors import SURVIVED_FAILURES
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE


@dataclass(frozen=True)
class RunContents(TaskTraits):
    """What a run has, besides the traits of its task type. Views call it ``has``.

    Attributes:
        labels: the server has the labels of the users' examples.
        held_out: the server has held-out examples.
        predictions: clients predict their examples before they train. A simulation can skip that.
        user_figures: each update reports its predictions, losses, counts and times. A masked update does not.
        budget: rounds spend a privacy budget, and report noisy means over their users.
        helpers: the names of the helpers that must answer in each round.
        backdoor: evaluations measure the backdoor of an attack.
        visitors: rounds have places, which wait for visitors as long as it takes.
        fit: the model comes from sums. The run ends when it has converged, and only its last model counts.
        sums: the run is a fit or has class sums. It has no training steps and no clipping.
    """

    labels: bool = True
    held_out: bool = True
    predictions: bool = True
    user_figures: bool = True
    budget: bool = False
    helpers: tuple[str, ...] = ()
    backdoor: bool = False
    visitors: bool = False
    fit: bool = False
    sums: bool = False

    @property
    def evaluations(self) -> bool:
        """Whether an evaluation follows each model."""
        return self.held_out or not self.visitors

    def survives(self, code: str | None) -> bool:
        """Return whether the run goes on after a round has failed with this code."""
        return self.visitors and code in SURVIVED_FAILURES

    @property
    def user_counts(self) -> bool:
        """Whether the server learns how many examples each task has trained. A real user reports only its weight."""
        return self.labels and self.user_figures

    @property
    def user_predictions(self) -> bool:
        """Whether the server learns what the model predicts for each user's examples."""
        return self.predictions and self.user_figures


BEFORE_START = RunContents(**vars(traits_of(DEFAULT_TASK_TYPE)))
"""What a view assumes until it has ``run.started``."""


def contents_of(started: RunStarted) -> RunContents:
    """Return what the run with this start has."""
    config, protection = started.config, started.config.protection
    return RunContents(
        **vars(traits_of(config.kind)),
        labels=not config.has_real_users,
        held_out=config.has_held_out,
        predictions=not config.has_real_users and (started.simulated is None or started.simulated.has_predictions),
        user_figures=protection is None,
        budget=protection is not None,
        helpers=protection.helpers if protection else (),
        backdoor=config.attack is not None and config.attack.kind == "backdoor",
        visitors=config.visitors is not None,
        fit=config.fit is not None,
        sums=config.fit is not None or config.has_class_sums,
    )
