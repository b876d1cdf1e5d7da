"""Make up the result of a study with all that is hard to draw."""

from fedbus.statistics.studies import plan
from fedbus.statistics.studies.results import RefusedResult, StudyResult, comparisons, descriptions
from fedbus.statistics.studies.results.inference import significance, wald_estimate
from fedbus.statistics.studies.results.models import Coefficient, ModelResult
from tests.support.analyses import variable

HOSTILE = '=<b>&"</main>\x1b[/red] ' + "W" * 60
"""A formula, markup, a control character, and wider than a phone."""
SITES = (*(f"hospital-{number}" for number in range(35)), "university-hospital-of-the-northern-and-western-islands")
ARM = variable("arm", "placebo", HOSTILE)
AGE = variable("age")
DIED = variable("died", "0", "1")
TEST = significance("Wald", "arm", 9.9, 1)


def _regression(*terms):
    terms = tuple(plan.PlanTerm(variables=variables) for variables in terms)
    return plan.Regression(text="died ~ age + arm", family="binomial", outcome=DIED, terms=terms)


def _model(name, step, *interactions):
    age = Coefficient(name="age", term="age", label="age", usual_step=step, estimate=wald_estimate(0.04, 0.01))
    arm = Coefficient(
        name="armB",
        term="arm",
        label="arm",
        level=HOSTILE,
        reference="placebo",
        estimate=wald_estimate(1 / 3, 400),
        crude=wald_estimate(0.003, 0.001),
    )
    result = ModelResult(
        ratio="odds ratio",
        rows=900,
        incomplete=12,
        events=90,
        coefficients=(age, arm),
        log_likelihood=-20,
        aic=46,
        term_tests=(TEST,),
        method=("Models were logistic.",),
        notes=("Events are few.",),
    )
    return plan.ModelEntry(name=f"models.{name}", regression=_regression([AGE], [ARM], *interactions)), result


def _baseline():
    cell = descriptions.BaselineCell
    cells = cell(rows=None, is_small=True), cell(rows=None, percent=12, decimals=0), cell(rows=60, percent=6.67)
    line = descriptions.BaselineLine(kind="level", variable="died", label="died", level="1", cells=cells)
    result = descriptions.BaselineResult(groups=(*ARM.levels, "All"), lines=(line,))
    return plan.BaselineEntry(name="baseline", by=ARM, variables=(DIED,)), result


def _curves(steps):
    curves = []
    for group, hazard in zip(ARM.levels, (1e-6, 2e-6), strict=True):
        points = [
            descriptions.CurvePoint(
                time=day, at_risk=1_000_000 - day, events=1, survival=wald_estimate(1 - hazard * day, hazard * day / 9)
            )
            for day in range(steps + 1)
        ]
        curves.append(descriptions.SurvivalCurve(group=group, rows=1_000_000, events=steps, points=tuple(points)))
    result = descriptions.CurvesResult(is_kaplan_meier=True, incomplete=0, curves=tuple(curves), tests=(TEST,))
    return plan.CurvesEntry(name="curves.survival", time=variable("days"), event=DIED, by=ARM, every=1), result


def _site_effects(sites):
    effects = [
        comparisons.SiteEffect(
            site=site, rows=25, estimate=wald_estimate(index % 5 / 4, 0.3 if index else 900), weight=index / 630
        )
        for index, site in enumerate(sites)
    ]
    pooled = wald_estimate(0.5, 0.1)
    effect = comparisons.MetaAnalysis(
        name="armB",
        label=HOSTILE,
        site_count=len(SITES),
        sites=tuple(effects),
        left_out=(),
        common=pooled,
        random=pooled,
        heterogeneity=TEST,
        i_squared=0.42,
        tau_squared=0.01,
    )
    entry = plan.SiteEffectsEntry(name="models.adjusted.by_site", regression=_regression([ARM]), term=0)
    return entry, comparisons.SiteEffectsResult(ratio="odds ratio", effects=(effect,))


def awkward_study(*, steps=20, is_masked=False):
    flow = descriptions.FlowResult(rows=1000, steps=(descriptions.FlowStep(label=HOSTILE, left=912),))
    refused = plan.ModelEntry(name="models.rare", regression=_regression([ARM]))
    entries, results = zip(
        _model("adjusted", 10),
        _model("interacting", 1, [AGE, ARM]),
        _site_effects(() if is_masked else SITES),
        (refused, RefusedResult(reasons=("hospital-3 has small cells",))),
        (plan.FlowEntry(name="flow"), flow),
        _baseline(),
        _curves(steps),
        strict=True,
    )
    columns = (plan.DeclaredColumn(name="age", type="number", low=16, missing=(999,)),)
    whole = plan.StudyPlan(title=HOSTILE, sites=SITES, is_masked=is_masked, columns=columns, entries=entries)
    return StudyResult(
        plan=whole, results=results, rounds=8, minimum=10, method=("Sites sent sums.",), warnings=("Rows repeat.",)
    )
