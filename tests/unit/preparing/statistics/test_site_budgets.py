"""A run at sites with privacy budgets spends only what its requester has chosen."""

from __future__ import annotations

import re

import pytest

from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.real_users import SiteBudget, SiteState
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.coordinator.budget_advice import suggested_epsilon, unspent_cost
from fedbus.preparing.statistics.fit_run import FIXED
from fedbus.preparing.statistics.site_budgets import SiteBudgets
from fedbus.requests.resolving import PreparedRun, resolve_and_check

FIT = {"fit": "linear", "sites": ("bern", "lyon"), "users": 2, "kind": "vectors"}


def bern_with(left: float | None) -> list[SiteState]:
    budget = None if left is None else SiteBudget(epsilon=3, left=left)
    return [SiteState(site="bern", state="connected", budget=budget), SiteState(site="lyon", state="connected")]


def settled(run: PreparedRun, left: float | None) -> RunConfig:
    """Return the settings of a run if bern has this much of a budget left, and lyon has no budget."""
    return SiteBudgets(bern_with(left), []).settled(run, None)


def fit(earlier: PreparedRun | None = None, **settings: object) -> PreparedRun:
    if earlier:
        return resolve_and_check(Draft(settings), earlier=earlier.config)
    return resolve_and_check(Draft(FIT | settings).with_defaults(FIXED))


def offered(run: PreparedRun, left: float) -> list[str]:
    with pytest.raises(WrongUsageError, match=re.escape(f"bern ({left:g})")) as refusal:
        settled(run, left)
    return re.findall(r"row_epsilon=([\d.]+)", refusal.value.hint)


def test_a_start_without_an_epsilon_is_refused_with_values_that_work() -> None:
    values = offered(fit(), 2.82)
    assert values == ["1.52", "1.91", "2.82"]
    for epsilon in map(float, values):
        assert settled(fit(row_epsilon=epsilon), 2.82).row_epsilon == epsilon


def test_too_large_an_epsilon_gets_the_same_choices() -> None:
    assert offered(fit(row_epsilon=3), 2.82) == offered(fit(), 2.82)


def test_a_spent_budget_offers_nothing() -> None:
    assert offered(fit(), 0) == offered(fit(row_epsilon=1), 0) == []


@pytest.mark.parametrize("left", [0, 0.5])
def test_an_open_run_that_reserves_the_budget_is_named_before_other_ways(left: float) -> None:
    with pytest.raises(WrongUsageError, match="open run first") as refusal:
        SiteBudgets(bern_with(left), [], ["first"]).settled(fit(row_epsilon=1), None)
    assert refusal.value.hint.index("fedbus run cancel first") < refusal.value.hint.index("choose")


def test_printed_commands_leave_budget_for_one_further_study() -> None:
    assert suggested_epsilon(bern_with(2.82)) == 1.91
    assert suggested_epsilon(bern_with(2.82), studies=2) == 1.52
    assert suggested_epsilon(bern_with(0.1)) is suggested_epsilon(bern_with(0)) is None


def test_a_cancelled_run_frees_what_its_later_rounds_would_spend() -> None:
    freed = unspent_cost(fit(row_epsilon=2.82).config, rounds=3)
    # The site may not have stated its reservation yet.
    assert suggested_epsilon(bern_with(0), freed=freed) == 1.84
    assert suggested_epsilon(bern_with(2.82), freed=freed) == 1.91


def test_a_repeated_run_needs_its_own_choice_only_at_sites_with_a_budget() -> None:
    first = fit(row_epsilon=1.9)
    assert offered(fit(first), 1.9)
    assert settled(fit(first, row_epsilon=1.9), 1.9).row_epsilon == 1.9
    assert settled(fit(first), None).row_epsilon == 1.9
