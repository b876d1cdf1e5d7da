"""Adapt a new run to the privacy budgets that its sites have stated.

A site can limit the ε of differential privacy that all runs together spend on each of its rows. It then takes part only
in fits, and adds noise to its sums. This module checks the run's ε, which the requester has to choose, and
forecasts what the noise costs. It takes the numbers of rows from the sites' summaries.

Each site enforces its budget itself. The checks here spare the coordinator a run that stalls, or spends by accident.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from statistics import mean, median

from pydantic import ValidationError

from fedbus.agents.core.privacy.row_budget import cost_of, epsilon_affordable
from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.fits import MIN_ROW_EPSILON
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.manifest import TRAINABLE
from fedbus.bus.interface import EventBus, Objects
from fedbus.coordinator.budget_advice import reserving_runs
from fedbus.data.sites.summary import Summary
from fedbus.data.wording import listed
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunObjects, SiteSources
from fedbus.statistics.fits.formula import Formula
from fedbus.statistics.fits.model import read_model
from fedbus.statistics.fits.noisy.fit import NoisyFit, noisy_fit_of
from fedbus.statistics.fits.noisy.forecast import HELD_OUT_SHARE, cost_in_words, exact_rows, roughly, widening

_PARTS = {3: "a third of that", 2: "half", 1: "all of it"}
"""The choices that a refusal offers, by the number of such studies that the budget allows."""


class SiteBudgets:
    """The budgets of a run's sites.

    Args:
        states: all of the run's sites. A site's ``budget``, if it has one, states the ε that is ``left``.
        rows: the number of rows of each site for which it is known, from its budget or else from its summary.
        reserving: the open runs for which a site with too little left has reserved a part of its budget.
    """

    def __init__(self, states: Sequence[SiteState], rows: Sequence[float], reserving: Sequence[str] = ()) -> None:
        self._sites = len(states)
        self._budgets = {state.site: state.budget for state in states if state.budget}
        self._rows = rows
        self._reserving = reserving

    @classmethod
    async def of(cls, states: Sequence[SiteState], objects: Objects, reserving: Sequence[str]) -> SiteBudgets:
        """Return the budgets of these sites."""
        rows: list[float] = []
        for state in states:
            if state.budget and state.budget.rows is not None:
                rows.append(state.budget.rows)
            elif state.summary:
                with suppress(ValidationError):
                    summary = Summary.model_validate_json(await objects.get(state.summary))
                    # A summary counts only the training rows, so the held-out share is added.
                    rows.append(summary.training_examples / (1 - HELD_OUT_SHARE))
        return cls(states, rows, reserving)

    @property
    def _left(self) -> float:
        """The smallest ε that any site has left."""
        return min(budget.left for budget in self._budgets.values())

    @property
    def _all_rows(self) -> float:
        """The rows of all sites, if those without a summary are like the others."""
        return mean(self._rows) * self._sites

    @property
    def _training_rows(self) -> float:
        return self._all_rows * (1 - HELD_OUT_SHARE)

    def settled(self, run: PreparedRun, formula: Formula | None) -> RunConfig:
        """Return the settings with the noise that the sites need.

        Raises:
            FedbusError: a site would refuse the run, or the requester has not chosen how much it spends.
        """
        config = run.config
        if not self._budgets:
            return config
        if not config.fit:
            raise WrongUsageError(
                f"the privacy budget of {listed(self._budgets)} allows only a linear or an additive model",
                hint="add `sources.model=additive`, or choose other `sites`",
            )
        # If their sums are masked, several sites can each add only a part of the noise. Each budget states among how
        # many sites at most, and the strictest limit applies. With 1, each site adds all of the noise.
        agreed = min(budget.share_noise for budget in self._budgets.values())
        sharing = min(agreed, config.share_noise or agreed)
        config = config.model_copy(update={"share_noise": sharing if sharing > 1 else None})

        epsilon = _chosen_epsilon(run)
        needed = epsilon or MIN_ROW_EPSILON
        lacking = [f"{site} ({budget.left:g})" for site, budget in self._budgets.items() if budget.left < needed]
        if self._left < MIN_ROW_EPSILON:
            message = f"too little of the privacy budget is left at {listed(lacking)}"
            raise self._refusal(message, "choose other `sites`, or ask for a larger --epsilon, which protects less")
        if epsilon is None:
            left = listed(f"{site} ({budget.left:g})" for site, budget in self._budgets.items())
            message = f"the run needs `row_epsilon`, which it spends for good from the ε that is left at {left}"
            raise self._refusal(message, self._choices(config, formula))
        if lacking:
            message = f"the run needs ε = {epsilon:g}, and less of the privacy budget is left at {listed(lacking)}"
            raise self._refusal(message, self._choices(config, formula))
        return config

    def _refusal(self, message: str, hint: str) -> WrongUsageError:
        """Return the error for a budget that does not allow the start. Open runs that reserve a part come first."""
        if not self._reserving:
            return WrongUsageError(message, hint=hint)
        runs = "runs" if len(self._reserving) > 1 else "run"
        cancel = " && ".join(f"fedbus run cancel {run}" for run in self._reserving)
        return WrongUsageError(
            f"{message}, while more is reserved for the open {runs} {listed(self._reserving)}",
            hint=f"to free what is not spent yet: {cancel}. Otherwise, {hint}",
        )

    def _choices(self, config: RunConfig, formula: Formula | None) -> str:
        """Return the ε for some usual parts of what is left, each with the precision that it would give."""
        choices = []
        for studies, part in _PARTS.items():
            # Values of ε do not add up over runs, but their costs do.
            epsilon = self._left if studies == 1 else epsilon_affordable(cost_of(self._left) / studies)
            if epsilon < MIN_ROW_EPSILON:
                continue
            choice = f"`row_epsilon={epsilon:g}` for {part}"
            fit = noisy_fit_of(config.model_copy(update={"row_epsilon": epsilon}))
            if fit and formula and self._rows:
                choice += f" ({self._precision(fit, formula)})"
            choices.append(choice)
        return f"choose {', or '.join(choices)}"

    def _precision(self, fit: NoisyFit, formula: Formula) -> str:
        """Forecast a fit in a few words. Raise FedbusError if no ε would allow it, as for survival times."""
        fit.start(formula)
        if self._training_rows < fit.fewest_rows(formula):
            return "too much noise for so few rows"
        return f"errors {widening(fit, formula, self._training_rows):.1f} times as large as without noise"

    def notices(self, fit: NoisyFit, formula: Formula) -> Iterator[Notice]:
        """Yield how much budget a fit spends, and how much precision its noise takes away.

        Raise FedbusError if the fit would fail.
        """
        # This call only checks the formula, and raises an error if the fit cannot take it.
        fit.start(formula)
        who = f"{fit.sharing} sites together add" if fit.sharing > 1 else "Each site adds"
        yield Notice(f"{who} noise for ε = {fit.epsilon:g}, in {len(fit.stages)} rounds. Only the last gets scores.")
        if not self._rows:
            yield Notice("No site has sent a summary, so the cost of the noise is unknown.", is_warning=True)
            return
        # This "cost" is the loss of precision, as in "9,000 rows with this noise tell roughly as much as 800".
        forecast = cost_in_words(fit, formula, self._all_rows)
        # Refuse a fit whose training rows are so few that the noise would drown them.
        if self._training_rows < fit.fewest_rows(formula):
            raise WrongUsageError(forecast, hint="use fewer columns, a larger `row_epsilon`, or shared noise")
        yield Notice(f"About {forecast}.")
        usual = median(self._rows)
        if exact_rows(fit, formula, self._all_rows) < usual:
            yield Notice(
                f"A site with {roughly(usual)} rows may do as well by itself. Fewer columns need less noise.",
                is_warning=True,
            )


def _chosen_epsilon(run: PreparedRun) -> float | None:
    # What a study spends is gone for good. So the ε of an earlier run does not count as a choice for this one.
    is_inherited = run.changes is not None and fields.ROW_EPSILON not in run.changes
    return None if is_inherited else run.config.row_epsilon


def short_of_budget(run: PreparedRun, states: Sequence[SiteState]) -> list[str]:
    """Return the sites whose budgets do not allow a run as it is. Without a chosen ε, no budget does."""
    needed = _chosen_epsilon(run) or math.inf
    return [state.site for state in states if state.budget and state.budget.left < needed]


async def within_budgets(
    run: PreparedRun, states: Sequence[SiteState], bus: EventBus
) -> tuple[PreparedRun, list[Notice]]:
    """Return a run with the noise that these sites need, and its notices. Raise FedbusError if it cannot work."""
    objects = bus.objects
    short = short_of_budget(run, states)
    budgets = await SiteBudgets.of(states, objects, await reserving_runs(bus, short) if short else ())
    has_noise = run.config.row_epsilon or any(state.budget for state in states)
    base_model = await base_model_of(run, objects) if has_noise and run.config.table_fit else None
    formula = read_model(base_model).formula if base_model else None
    run = replace(run, config=budgets.settled(run, formula))
    fit = noisy_fit_of(run.config)
    return run, [*budgets.notices(fit, formula)] if fit and formula else []


async def base_model_of(run: PreparedRun, objects: Objects) -> bytes | None:
    """Read the fit's initial model, which contains its formula, from a file or the store, if it exists."""
    sources = run.sources
    if isinstance(sources, SiteSources):
        return (sources.artifacts / sources.manifest.files[TRAINABLE].path).read_bytes()
    ref = await objects.info(sources.base_model) if isinstance(sources, RunObjects) else None
    return await objects.get(ref) if ref else None
