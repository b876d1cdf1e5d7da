"""The advice for a plan at a site with a privacy budget must work after ``--from`` too."""

from dataclasses import replace

import pytest

from fedbus.agents.core.schemas.real_users import SiteBudget, SiteState
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.preparing.statistics.study_start import adapted_study
from tests.support.resolving import resolve_choices


@pytest.mark.parametrize(("minimum", "advice"), [(None, "leave these sites out"), (10, "start another plan")])
async def test_fewer_sites_are_not_advised_for_a_shared_minimum(minimum, advice):
    run = resolve_choices({})
    run = replace(run, earlier=run.config.model_copy(update={"share_min_count": minimum}))
    budgets = {"bern": None, "oslo": SiteBudget(epsilon=3, left=3)}
    states = [SiteState(site=site, state="connected", budget=budget) for site, budget in budgets.items()]
    with pytest.raises(WrongUsageError) as refusal:
        await adapted_study(run, states, objects=None)
    assert advice in refusal.value.hint
