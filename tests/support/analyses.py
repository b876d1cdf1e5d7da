"""Run one analysis of a plan on frames, through the integers and the JSON of a real run."""

import numpy as np

from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.statistics.fits.interface import as_integers
from fedbus.statistics.studies.expressions import ColumnValue, Frame
from fedbus.statistics.studies.limits import MAX_STUDY_ROUNDS
from fedbus.statistics.studies.plan import PlanVariable, StudyPlan


def variable(name, *levels):
    return PlanVariable(text=name, label=name, expression=ColumnValue(name=name), levels=levels)


def frames_of(tables):
    """Return a frame for each site's data frame of numbers."""
    return [
        Frame({name: np.array(table[name], float) for name in table}, len(table), site)
        for site, table in enumerate(tables)
    ]


def analysed(analysis_type, entry, tables, *, minimum=1, **of_plan):
    sites = tuple(f"site{index}" for index in range(len(tables)))
    plan = StudyPlan.model_construct(sites=sites, columns=(), entries=(entry,), **of_plan)
    analysis = analysis_type(entry, plan)
    parts = [analysis.part_of(frame) for frame in frames_of(tables)]
    assert {len(part.counts()) for part in parts} == {analysis.counts_length}
    state = analysis.state_type()
    for _ in range(MAX_STUDY_ROUNDS):
        if not analysis.sums_length(state):
            return analysis.result(state, minimum)
        total = sum(as_integers(part.sums(state, lambda support: None), len(parts)) for part in parts) / UNIT
        assert len(total) == analysis.sums_length(state)
        with np.errstate(all="raise", under="ignore"):
            state = analysis.advanced(state, total)
        state = analysis.state_type.model_validate_json(state.model_dump_json())
    raise AssertionError("the analysis does not end")
