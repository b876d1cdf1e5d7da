"""An analysis plan names its own rows, columns and models."""

from dataclasses import replace

import pytest

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.preparing.statistics.plan_run import check_plan_sources
from fedbus.requests.request import RunRequest

PLAN = {"plan": "plan.toml"}


def at_sites(**settings: object) -> RunRequest:
    return replace(RunRequest.from_settings(settings), knows_sites=True)


@pytest.mark.parametrize(
    ("sources", "settings", "named"),
    [
        ({"model": "linear"}, {}, "sources.model"),
        ({"data": "heart.csv"}, {}, "sources.data"),
        ({}, {"examples_per_user": 20}, "_per_user"),
        ({}, {"objects": {}}, "[objects]"),
    ],
)
def test_other_data_and_models_are_refused_only_beside_a_plan(sources: dict, settings: dict, named: str) -> None:
    check_plan_sources(at_sites(sources=sources, **settings))
    with pytest.raises(WrongUsageError) as raised:
        check_plan_sources(at_sites(sources=PLAN | sources, **settings))
    assert named in raised.value.message


def test_a_plan_needs_sites() -> None:
    check_plan_sources(at_sites(sources=PLAN))
    with pytest.raises(WrongUsageError, match="sites"):
        check_plan_sources(RunRequest.from_settings({"sources": PLAN}))
