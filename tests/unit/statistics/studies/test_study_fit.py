"""The analyses of a study share their rounds, but not their faults."""

import hashlib

import numpy as np
import pandas as pd
import pytest

from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.statistics.fits.interface import FitFailedError, as_integers
from fedbus.statistics.studies import fit
from fedbus.statistics.studies.contributor import StudyContributor
from fedbus.statistics.studies.layout import Layout
from fedbus.statistics.studies.model import Cause, first_model, read_study
from fedbus.statistics.studies.plan import DeclaredColumn, FlowEntry, ModelEntry, PlanTerm, Regression, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import frames_of, variable

SITES = ("bern", "lyon", "oslo")
LINE = Regression(text="y ~ x", family="gaussian", outcome=variable("y"), terms=(PlanTerm(variables=(variable("x"),)),))
PLAN = StudyPlan(
    sites=SITES,
    columns=tuple(DeclaredColumn(name=name, type="number") for name in "xy"),
    entries=(FlowEntry(name="flow"), ModelEntry(name="models.line", regression=LINE)),
)
BASE = first_model(PLAN)
FIT = fit.StudyFit(RunConfig.model_construct(sites=SITES, users=3))


def contributors(shift=0):
    """Return sites whose columns have the mean 0 and the variance 1, so that their sums are exact everywhere."""
    counts = [24, 8, 8, 24]
    table = pd.DataFrame({"x": np.repeat([-1, -1, 1, 1], counts), "y": np.repeat([-1, 1, -1, 1], counts) + shift})
    frames = frames_of([table] * 3)
    parts = [[analysis.part_of(frame) for analysis in BASE.analyses] for frame in frames]
    sites = [StudyContributor(BASE, frame, parts[frame.site], lambda support: None, b"") for frame in frames]
    return sites, parts


def total_of(sites, model):
    return sum(as_integers(FIT.sums(site, model), len(sites)) for site in sites) / UNIT


def admitted(sites):
    return FIT.solve(total_of(sites, BASE.to_bytes()), BASE.to_bytes(), ()).model


def ended(sites):
    model = BASE.to_bytes()
    while not (solved := FIT.solve(total_of(sites, model), model, ())).study:
        model = solved.model
    return solved


def test_the_same_totals_give_the_same_bits_on_every_machine():
    solved = ended(contributors()[0])
    assert solved.study.result.results[1].coefficients[1].estimate.value == pytest.approx(0.5)
    assert hashlib.sha256(solved.model.splitlines()[1]).hexdigest()[:16] == "788e18bb41b497ee"


@pytest.mark.parametrize("error", [AnalysisRefusedError("step"), IndexError()])
def test_a_later_refusal_spoils_only_the_sums_of_its_analysis_and_names_the_site(error):
    def refuse(state, guard):
        raise error

    sites, parts = contributors()
    parts[1][1].sums = refuse
    model = admitted(sites)
    assert total_of(sites, model)[-1] != total_of(sites, model)[-1]
    flow, line = ended(sites).study.result.results
    assert flow.rows == 192
    assert "at lyon." in line.reasons[0]


@pytest.mark.parametrize("wrong", [2.0**31, -1.0])
def test_impossible_totals_cost_only_their_analysis(wrong):
    sites, _ = contributors()
    model = admitted(sites)
    total = total_of(sites, model)
    total[-read_study(model).open_lengths[1] :] = wrong
    assert [*FIT.solve(total, model, ()).study.result.refused] == ["models.line"]


def test_other_rows_an_absent_site_or_another_plan_never_mix_into_a_result():
    sites, _ = contributors()
    changed, _ = contributors(shift=1e-9)
    model = admitted(sites)
    with pytest.raises(FitFailedError, match="changed its rows"):
        FIT.solve(total_of([changed[0], *sites[1:]], model), model, ())
    with pytest.raises(FitFailedError, match="without bern"):
        FIT.solve(total_of(sites[1:], model), model, ["bern"])
    with pytest.raises(ValueError, match="another analysis plan"):
        FIT.sums(sites[0], model.replace(b"models.line", b"models.other"))


@pytest.mark.parametrize(("limit", "value"), [("MAX_STUDY_ROUNDS", 2), ("MAX_SUMS", 10)])
def test_a_limit_costs_only_the_analysis_that_exceeds_it(monkeypatch, limit, value):
    monkeypatch.setattr(fit, limit, value)
    assert [*ended(contributors()[0]).study.result.refused] == ["models.line"]


@pytest.mark.parametrize(("is_masked", "named"), [(False, (0, 39, 40, 99)), (True, ())])
def test_flags_name_the_refusing_sites_only_without_masks(is_masked, named):
    plan = PLAN.model_copy(update={"sites": tuple(map(str, range(100))), "is_masked": is_masked})
    layout = Layout(first_model(plan), shares_minimum=False)
    flags = sum(layout.flags(site, "step") for site in (0, 39, 40, 99))
    _, causes, _ = next(layout.blocks(np.append(0, flags)))
    assert causes == (Cause(kind="step", sites=named),)
