"""The paper for a viewer has no figure of a single site."""

from unittest.mock import Mock

import pytest

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.dashboard.results.pooled_paper import pooled_paper
from fedbus.statistics.studies.expressions import SiteIndex
from fedbus.statistics.studies.plan import SiteEffectsEntry
from fedbus.statistics.studies.results import RefusedResult
from tests.support.papers import ARM, awkward_study

STUDY = awkward_study(steps=10)
BY_SITE = ARM.model_copy(update={"expression": SiteIndex()})


def shown(study):
    return pooled_paper(Mock(study_result=study, run="trial")).study


def test_comparisons_of_sites_and_reasons_for_refusals_are_left_out():
    pooled = shown(STUDY)
    comparisons = {entry.name for entry in STUDY.plan.entries if isinstance(entry, SiteEffectsEntry)}
    assert comparisons
    assert STUDY.refused
    assert pooled.refused.keys() == comparisons | STUDY.refused.keys()
    assert all(pooled.refused[name] != result for name, result in STUDY.refused.items())


def test_analyses_of_the_rows_of_chosen_sites_are_left_out():
    first, *others = STUDY.plan.entries
    plan = STUDY.plan.model_copy(update={"entries": (first.model_copy(update={"where": (BY_SITE,)}), *others)})
    assert shown(STUDY.model_copy(update={"plan": plan})).refused.keys() - shown(STUDY).refused.keys() == {first.name}
    plan = STUDY.plan.model_copy(update={"where": (BY_SITE,)})
    assert all(isinstance(result, RefusedResult) for result in shown(STUDY.model_copy(update={"plan": plan})).results)


def test_other_runs_have_no_paper():
    with pytest.raises(WrongUsageError, match="trial"):
        shown(None)
