"""Each number of a study's result reaches its own place in the tables, the figures and the CSV files."""

import math
import re
from xml.etree import ElementTree

import pytest

from fedbus.replays.dry_run import have_same_numbers
from fedbus.result_tables.text import NONE
from fedbus.statistics import estimate_text
from fedbus.statistics.estimate_text import Interval
from fedbus.statistics.paper.appendix import plan_table
from fedbus.statistics.paper.data_tables import study_table
from fedbus.statistics.paper.document import Paper
from fedbus.statistics.paper.figures import axes
from fedbus.statistics.paper.figures.forest import Forest, ForestRow
from fedbus.statistics.paper.figures.panel import ACCENT, WIDE
from fedbus.statistics.paper.models import condition_text
from fedbus.statistics.paper.names import level_names
from fedbus.statistics.paper.terminal import study_summary
from fedbus.statistics.studies import plan
from fedbus.statistics.studies.expressions import Bands, ColumnValue, Groups
from fedbus.statistics.studies.results import RefusedResult, StudyResult, comparisons, descriptions
from fedbus.statistics.studies.results.descriptions import BaselineCell, BaselineLine, KnownTime
from fedbus.statistics.studies.results.inference import Estimate, Significance
from fedbus.statistics.studies.results.models import Coefficient, LevelCount, ModelResult, ShownCount
from tests.support.analyses import variable

ARM, AGE, DIED = variable("arm", "a", "b"), variable("age"), variable("died", "0", "1")


def estimate(value, low, high, p_value=None):
    return Estimate(value=value, standard_error=0.07, low=low, high=high, p_value=p_value)


def ratio(*limits, p_value=None, per=1):
    return estimate(*(math.log(limit) / per for limit in limits), p_value)


def chi_square(name, subject, statistic, p_value):
    return Significance(name=name, subject=subject, statistic=statistic, freedom=2, p_value=p_value)


def regression(*terms, outcome=DIED, **options):
    terms = [plan.PlanTerm(variables=variables) for variables in terms]
    return plan.Regression(**{"text": "formula", "family": "binomial"} | options, outcome=outcome, terms=terms)


def study_of(*analyses, **of_plan):
    entries, results = zip(*analyses, strict=True)
    whole = plan.StudyPlan(**{"sites": ("bern", "lyon", "oslo"), "columns": ()} | of_plan, entries=entries)
    return StudyResult(plan=whole, results=results, rounds=8, minimum=7, method=())


def model(name, *coefficients, formula=None, where=(), **of_result):
    entry = plan.ModelEntry(name=f"models.{name}", regression=formula or regression([ARM], [AGE]), where=where)
    usual = {"ratio": "odds ratio", "rows": 900, "incomplete": 12, "events": 90, "log_likelihood": -20.14, "aic": 46.28}
    return entry, ModelResult(**usual | {"term_tests": ()} | of_result, coefficients=coefficients)


INTERCEPT = Coefficient(name="(Intercept)", term="(Intercept)", label="Intercept", estimate=estimate(2.5, 1.25, 4))
OF_ARM = Coefficient(
    name="armb",
    term="arm",
    label="Arm",
    level="b",
    reference="a",
    estimate=ratio(2, 1.5, 3, p_value=0.002),
    crude=ratio(4, 2.5, 7, p_value=0.0009),
)
OF_AGE = Coefficient(
    name="age",
    term="age",
    label="Age",
    usual_step=10,
    estimate=ratio(1.2, 0.9, 1.7, p_value=0.3, per=10),
    crude=ratio(1.4, 1.1, 1.9, p_value=0.04, per=10),
)
MAIN = model(
    "main",
    INTERCEPT,
    OF_ARM,
    OF_AGE,
    clusters=300,
    deviance=40.28,
    residual_freedom=897,
    term_tests=(chi_square("Wald", "arm", 9.9, 0.007),),
    hazard_tests=(chi_square("score", "GLOBAL", 1.5, 0.47),),
    levels=(
        LevelCount(variable="arm", level="a", rows=ShownCount(value=400), events=ShownCount(is_small=True)),
        LevelCount(variable="arm", level="b", rows=ShownCount(value=500), events=ShownCount()),
    ),
)
FLOW = (
    plan.FlowEntry(name="flow"),
    descriptions.FlowResult(
        rows=1000, steps=(descriptions.FlowStep(label="adult", left=950), descriptions.FlowStep(label="seen", left=912))
    ),
)
BY_SITE = (
    plan.SiteEffectsEntry(name="models.main.by_site", regression=MAIN[0].regression, term=1),
    comparisons.SiteEffectsResult(
        ratio="odds ratio",
        effects=[
            comparisons.MetaAnalysis(
                name="age",
                label="Age",
                site_count=2,
                sites=(
                    comparisons.SiteEffect(site="bern", rows=200, estimate=ratio(2, 1.1, 4, per=10), weight=0.2),
                    comparisons.SiteEffect(site="lyon", rows=600, estimate=ratio(1.5, 1.2, 2, per=10), weight=0.8),
                ),
                left_out=("oslo",),
                common=ratio(1.6, 1.3, 2.1, per=10),
                random=ratio(1.7, 1.1, 2.6, per=10),
                heterogeneity=chi_square("Q", "age", 3.4, 0.18),
                i_squared=0.42,
                tau_squared=0.003,
            )
        ],
    ),
)
VALIDATION = (
    plan.ValidationEntry(name="validations.old", regression=regression([AGE]), coefficients=[("age", 0.25)]),
    comparisons.ValidationResult(
        rows=800,
        incomplete=11,
        events=70,
        scores=[comparisons.ValidationScore(key="c", label="concordance", estimate=estimate(0.7, 0.6, 0.75))],
    ),
)
CALIBRATION = (
    plan.CalibrationEntry(name="validations.old.calibration", regression=regression([AGE])),
    comparisons.CalibrationResult(
        groups=[comparisons.RiskGroup(above=0.1, at_most=0.3, rows=80, predicted=0.2, observed=estimate(0.4, 0.3, 0.6))]
    ),
)
POINTS = [(0, 60, 0, (1, 1, 1)), (10, 50, 6, (0.9, 0.8, 0.95)), (20, 30, 14, (0.6, 0.4, 0.7))]
CURVE = descriptions.SurvivalCurve(
    group="a",
    rows=60,
    events=20,
    points=[
        descriptions.CurvePoint(time=time, at_risk=at_risk, events=events, survival=estimate(*survival))
        for time, at_risk, events, survival in POINTS
    ],
    medians=descriptions.Medians(
        survival=KnownTime(earliest=17, latest=17),
        low=KnownTime(earliest=5, latest=10),
        high=KnownTime(earliest=20, is_later=True),
        follow_up=KnownTime(earliest=19, latest=19),
    ),
)
SHORTER = descriptions.SurvivalCurve(group="b", rows=45, events=6, points=CURVE.points[:2])
CURVES = (
    plan.CurvesEntry(name="curves.all", time=variable("days"), event=DIED, by=ARM, every=10, until=20),
    descriptions.CurvesResult(
        is_kaplan_meier=True, incomplete=3, curves=(CURVE, SHORTER), tests=(chi_square("log-rank", "arm", 5, 0.08),)
    ),
)
REFUSED = plan.ModelEntry(name="models.rare", regression=regression([ARM])), RefusedResult(reasons=("Few.", "Merge."))
STUDY = study_of(FLOW, MAIN, BY_SITE, VALIDATION, CALIBRATION, CURVES, REFUSED)


def blocks_of(*analyses):
    return Paper(study_of(*analyses), "trial").blocks


def lines_of(grid):
    return [" | ".join(grid.headings), *(" | ".join([row.label, *row.cells]) for row in grid.rows)]


def marks_of(figure, tag):
    panels = [ElementTree.fromstring(panel.svg()) for panel in figure.draw(WIDE)]
    return [mark for panel in panels for mark in panel.iter(tag)]


def texts_of(figure):
    return " | ".join(text.text or "" for text in marks_of(figure, "text"))


def points_of(path):
    return [tuple(map(float, point.split())) for point in re.findall(r"[\d.]+ [\d.]+", path.get("d"))]


def scale_of(figure, along, first, last):
    """Return what a reader takes a pixel for, by the texts of two ticks. The vertical axis has right-aligned ones."""
    anchor, drop = {"x": ("middle", 0), "y": ("end", 4)}[along]
    ticks = [text for text in marks_of(figure, "text") if text.get("text-anchor") == anchor]
    start, end = (next(float(text.get(along)) - drop for text in ticks if text.text == str(at)) for at in (first, last))
    return lambda pixel: first + (last - first) * (pixel - start) / (end - start)


def middle_of(square):
    return tuple(float(square.get(along)) + float(square.get("width")) / 2 for along in "xy")


def test_each_number_stands_in_its_column_of_the_data():
    def check(table, row, **expected):
        found = study_table(STUDY, table)
        by_column = dict(zip(found.columns, found.rows[row], strict=True))
        assert {column: by_column[column] for column in expected} == pytest.approx(expected)

    check("flow", 0, criterion="all rows", rows=1000, excluded=0)
    check("flow", 2, criterion="seen", rows=912, excluded=38)
    check("coefficients", 0, estimate=2.5, standard_error=0.07, ci_low=1.25, ci_high=4, crude_estimate=None)
    check("coefficients", 1, model="main", name="armb", term="arm", level="b", reference="a", outcome="died=1")
    check("coefficients", 1, ratio=2, ratio_low=1.5, ratio_high=3, p_value=0.002, crude_ci_high=math.log(7))
    check("coefficients", 2, ratio=1.2**0.1, crude_p_value=0.04)
    check("levels", 0, name="arma", rows=400, rows_hidden="", events=None, events_hidden="small")
    check("levels", 1, rows=500, events=None, events_hidden="would reveal a small count")
    check("models", 0, rows=900, incomplete=12, events=90, clusters=300, deviance=40.28, residual_freedom=897)
    check("models", 0, log_likelihood=-20.14, aic=46.28)
    check("tests", 0, kind="term", subject="arm", statistic=9.9, freedom=2, residual_freedom=None, p_value=0.007)
    check("tests", 1, kind="hazards", test="score", statistic=1.5)
    check("tests", 2, analysis="curves.all", kind="curves", statistic=5)
    check("curves", 2, group="a", time=20, at_risk=30, events=14, survival=0.6, ci_low=0.4, ci_high=0.7)
    check("medians", 0, rows=60, events=20, median=17, ci_low=None, ci_high=None, follow_up=19)
    check("medians", 0, ci_low_from=5, ci_low_to=10, ci_high_from=20, ci_high_to=None, follow_up_text="19")
    check("site_effects", 1, model="main", site="lyon", rows=600, weight=0.8, ratio_high=2**0.1)
    check("heterogeneity", 0, sites=2, left_out="oslo", q=3.4, p_value=0.18, i_squared=0.42, tau_squared=0.003)
    check("heterogeneity", 0, common_estimate=math.log(1.6) / 10, random_ci_high=math.log(2.6) / 10)
    check("validation", 0, score="c", estimate=0.7, ci_low=0.6, ci_high=0.75, rows=800, incomplete=11, events=70)
    check("calibration", 0, above=0.1, at_most=0.3, rows=80, predicted=0.2, observed=0.4, ci_high=0.6)
    check("refusals", 0, analysis="models.rare", reason="Few. Merge.")


def test_a_model_has_its_counts_and_its_crude_and_adjusted_ratios_for_the_usual_step():
    (table,) = blocks_of(MAIN)
    estimates, other_levels, terms, hazards = map(lines_of, table.grids)
    assert estimates == [
        "Term | Rows | Events | Crude odds ratio (95% CI) | p | Adjusted odds ratio (95% CI) | p",
        "Arm",
        "a | 400 | < 7 | Reference |  | Reference",
        "b | 500 | hidden | 4.00 (2.50 to 7.00) | <0.001 | 2.00 (1.50 to 3.00) | 0.002",
        "Age, per 10 |  |  | 1.40 (1.10 to 1.90) | 0.040 | 1.20 (0.90 to 1.70) | 0.300",
    ]
    assert (other_levels[1:], terms[1:]) == ([], ["Arm | Wald | χ²(2) = 9.90 | 0.007"])
    assert hazards[1:] == ["All terms | χ²(2) = 1.50 | 0.470"]
    assert "900 rows, 90 events; 12 rows" in table.lead
    for fact in "2.50 (1.25 to 4.00)", "40.3 on 897", "Log-likelihood −20.1, AIC 46.3", "300 clusters", "below 7":
        assert fact in table.notes


def test_a_linear_model_has_an_intercept_but_no_ratios_and_repeats_no_estimate_as_crude():
    slope = OF_AGE.model_copy(update=dict.fromkeys(["estimate", "crude"], estimate(0.3, 0.1, 0.45, 0.01)))
    linear = model("line", INTERCEPT, slope, formula=regression([AGE], family="gaussian"), ratio="", events=None)
    (table,) = blocks_of(linear)
    assert lines_of(table.grids[0]) == [
        "Term | Coefficient (95% CI) | p",
        f"Intercept | 2.50 (1.25 to 4.00) | {NONE}",
        "Age, per 10 | 3.00 (1.00 to 4.50) | 0.010",
    ]
    assert not re.search("Intercept|hides|clusters|events", table.notes + table.lead)
    data = study_table(study_of(linear), "coefficients")
    assert data.rows[1][list(data.columns).index("ratio")] is None


@pytest.mark.parametrize(
    ("options", "sites", "is_flagged"),
    [
        ({}, "ab", True),
        ({}, "a", False),
        ({"has_site_intercepts": True}, "ab", False),
        ({"family": "cox"}, "ab", False),
    ],
)
def test_a_title_warns_if_several_sites_share_one_intercept(options, sites, is_flagged):
    study = study_of(model("main", OF_ARM, formula=regression([ARM], **options)), sites=tuple(sites))
    assert ("not adjusted" in Paper(study, "trial").blocks[0].title) == is_flagged


def test_an_effect_holds_at_the_references_of_only_the_terms_that_contain_it():
    formula = regression([ARM], [AGE], [variable("dose")], [ARM, AGE], [AGE, variable("dose")])
    _, result = model("main", OF_ARM.model_copy(update={"reference": "first with rows"}))
    assert [condition_text(formula, term, result) for term in ("arm", "age", "arm:age", "(Intercept)")] == [
        "at age = 0",
        "at arm = first with rows, dose = 0",
        "",
        "",
    ]


def test_an_interaction_marks_its_main_effect_and_a_factor_without_one_has_its_counts_apart():
    sex = variable("sex", "f", "m")
    both = OF_ARM.model_copy(update={"term": "sex:age", "label": "Sex × Age", "level": "m", "reference": "f"})
    counts = [
        LevelCount(variable="sex", level=level, rows=ShownCount(value=rows)) for level, rows in [("f", 30), ("m", 50)]
    ]
    both = both.model_copy(update={"usual_step": 2, "crude": None})
    (table,) = blocks_of(model("main", OF_AGE, both, formula=regression([AGE], [sex, AGE]), events=None, levels=counts))
    assert [*map(lines_of, table.grids[:2])] == [
        [
            "Term | Rows | Crude odds ratio (95% CI) | p | Adjusted odds ratio (95% CI) | p",
            "Age†, per 10 |  | 1.40 (1.10 to 1.90) | 0.040 | 1.20 (0.90 to 1.70) | 0.300",
            "Sex × Age (reference: f)",
            f"m, per 2 |  | {NONE} |  | 4.00 (2.25 to 9.00) | 0.002",
        ],
        ["Factor in an interaction | Rows", "sex", "f | 30", "m | 50"],
    ]
    assert not re.search("Intercept|several", table.notes)


@pytest.mark.parametrize(
    ("options", "outcome"),
    [
        ({"outcome": variable("status", "alive", "dead")}, "status = dead"),
        ({"outcome": AGE, "family": "gaussian"}, "age"),
        ({"outcome": variable("days"), "event": DIED, "family": "cox"}, "died"),
    ],
)
def test_a_title_names_what_the_model_predicts(options, outcome):
    (table,) = blocks_of(model("main", OF_ARM, formula=regression([ARM], **options)))
    assert table.title.startswith(f"Table 1. {outcome}: ")
    assert ("Partial" in table.notes) == ("event" in options)


def test_a_refused_analysis_of_any_kind_has_no_block():
    assert blocks_of(*((entry, REFUSED[1]) for entry in STUDY.plan.entries)) == []


def test_a_figure_across_models_has_only_the_same_contrast_of_an_exposure_on_the_same_outcome():
    of_older = OF_ARM.model_copy(update={"estimate": ratio(5, 2, 9)})
    older = model("older", of_older, OF_AGE, where=[variable("over 70")], rows=300, events=40)
    reversed_levels = model("reversed", OF_ARM.model_copy(update={"reference": "c"}))
    of_other_outcome = model("other", OF_ARM, formula=regression([ARM], outcome=variable("ill", "0", "1")))
    *tables, figure = blocks_of(MAIN, older, reversed_levels, of_other_outcome)
    texts = texts_of(figure)
    assert len(tables) == 4
    assert "b vs a | 900 | 90 | main | 2.00 (1.50 to 3.00) | 300 | 40 | older (over 70) | 5.00 (2.00 to 9.00)" in texts
    assert not re.search("Age|reversed|other", texts)


def test_the_sites_are_compared_for_the_step_of_their_model():
    _, figure = blocks_of(MAIN, BY_SITE)
    texts = texts_of(figure)
    assert "200 | 20.0% | bern | 2.00 (1.10 to 4.00) | 600 | 80.0% | lyon | 1.50 (1.20 to 2.00)" in texts
    assert "Common effect | 1.60 (1.30 to 2.10) | Random effects | 1.70 (1.10 to 2.60)" in texts
    assert "2 sites: I² = 42%, τ² = 0.300, χ²(2) = 3.40, p = 0.180" in texts
    assert ("per 10" in figure.title, "oslo" in figure.notes) == (True, True)
    small, large = (float(square.get("width")) ** 2 for square in marks_of(figure, "rect"))
    assert large / small == pytest.approx(0.8 / 0.2, rel=0.05)


def test_a_forest_plot_draws_each_interval_on_its_axis_and_cuts_only_a_far_one():
    intervals = [Interval(1, 0.5, 2), Interval(-1, -2, 1.5), Interval(0.5, -1, 90)]
    forest = Forest("Site", [], "Effect", False, [ForestRow("site", interval) for interval in intervals])
    value_at = scale_of(forest, "x", 0, 2)
    paths = marks_of(forest, "path")
    drawn = [value_at(x) for path in paths if path.get("stroke") == ACCENT for x, _ in points_of(path)]
    assert drawn[:6] == pytest.approx([0.5, 2, -2, 1.5, -1, 2], abs=0.01)
    middles = [value_at(middle_of(square)[0]) for square in marks_of(forest, "rect")]
    assert middles == pytest.approx([1, -1, 0.5], abs=0.01)
    (arrow,) = (points_of(path) for path in paths if path.get("fill") == ACCENT)
    assert min(value_at(x) for x, _ in arrow) > 2
    no_effect = [value_at(x) for path in paths if path.get("stroke-dasharray") for x, _ in points_of(path)]
    assert no_effect == pytest.approx([0] * 6, abs=0.01)


@pytest.mark.parametrize(
    ("low", "high", "ratios"),
    [
        (0.85, 1.35, "0.8 0.9 1 1.1 1.2 1.3 1.4"),
        (0.3, 4, "0.2 0.5 1 2 5"),
        (0.5, 2, "0.5 1 2"),
        (0.05, 30, "0.01 0.1 1 10 100"),
    ],
)
def test_the_ticks_of_ratios_enclose_the_range_and_stand_at_their_logarithms(low, high, ratios):
    ticks = axes.ratio_ticks(math.log(low), math.log(high))
    assert [*ticks.values()] == ratios.split()
    assert [*ticks] == pytest.approx([math.log(float(text)) for text in ratios.split()])


@pytest.mark.parametrize(
    ("is_kaplan_meier", "course"),
    [(True, [0, 100, 10, 100, 10, 90, 20, 90, 20, 60]), (False, [0, 100, 10, 90, 20, 60])],
)
def test_a_curve_is_drawn_inside_its_band_and_above_its_numbers_at_risk(is_kaplan_meier, course):
    entry, result = CURVES
    figure, medians = blocks_of((entry, result.model_copy(update={"is_kaplan_meier": is_kaplan_meier})))
    time_at, percent_at = scale_of(figure, "x", 0, 20), scale_of(figure, "y", 0, 100)
    band, line, _ = (points_of(path) for path in marks_of(figure, "path") if ACCENT in path.attrib.values())
    assert [round(value) for x, y in line for value in (time_at(x), percent_at(y))] == course
    assert {round(percent_at(y)) for _, y in band} == {100, 95, 80, 70, 40}
    assert "a (60 rows, 20 events) | 60 | 50 | 30 | b (45 rows, 6 events) | 60 | 50 | 0" in texts_of(figure)
    assert "105 rows, 26 events; 3 rows" in figure.lead
    assert (figure.lead.startswith("Kaplan-Meier"), "axis" in figure.lead) == (is_kaplan_meier, False)
    assert lines_of(medians.grids[0])[1:] == ["a | 60 | 20 | 17 (5–10 to more than 20) | 19"]
    assert re.search("such as 5–10 .* time 20", medians.notes)


def test_an_axis_that_does_not_begin_at_no_survival_says_so():
    entry, result = CURVES
    (figure,) = blocks_of((entry, result.model_copy(update={"curves": (SHORTER,)})))
    assert "does not begin at 0" in figure.lead
    assert texts_of(figure).startswith("80 | 85 | 90 | 95 | 100 | ")


def test_a_calibration_plot_has_the_observed_above_the_predicted_risk():
    table, figure = blocks_of(VALIDATION, CALIBRATION)
    assert lines_of(table.grids[0])[1:] == ["Concordance | 0.700 (0.600 to 0.750)"]
    assert "800 rows, 70 events; 11 rows" in table.lead
    predicted_at, observed_at = (scale_of(figure, along, 0, 60) for along in "xy")
    (interval,) = (points_of(path) for path in marks_of(figure, "path") if path.get("stroke") == ACCENT)
    points = [*interval, *map(middle_of, marks_of(figure, "rect"))]
    assert [(round(predicted_at(x)), round(observed_at(y))) for x, y in points] == [(20, 30), (20, 60), (20, 40)]


def test_each_criterion_of_the_flow_excludes_from_the_rows_that_the_last_one_left():
    (figure,) = blocks_of(FLOW)
    assert re.findall(r"[\d,]+", texts_of(figure)) == ["1,000", "3", "50", "950", "38", "912"]


def baseline_of(*lines):
    groups = [str(group) for group in range(len(lines[0].cells))]
    entry = plan.BaselineEntry(name="baseline", variables=(AGE, ARM))
    return entry, descriptions.BaselineResult(groups=groups, lines=lines)


def test_table_1_prints_no_digit_that_a_cell_has_dropped():
    means = [
        BaselineCell(rows=20, mean=61.234, deviation=0.9876),
        BaselineCell(rows=None, mean=60, deviation=10, decimals=-1),
        BaselineCell(rows=None, mean=58.5, deviation=9.5, decimals=3),
        BaselineCell(rows=1, mean=70),
        BaselineCell(rows=20),
        BaselineCell(rows=0),
    ]
    counts = [
        BaselineCell(rows=1200, percent=99.94),
        BaselineCell(rows=12, percent=0.09),
        BaselineCell(rows=12, percent=0.1),
        BaselineCell(rows=0, percent=0),
        BaselineCell(rows=None),
        BaselineCell(rows=None, is_small=True),
    ]
    baseline = baseline_of(
        BaselineLine(kind="number", variable="age", label="Age", cells=means),
        BaselineLine(kind="level", variable="arm", label="Arm", level="a", cells=counts),
        BaselineLine(kind="missing", variable="arm", label="Arm", cells=[BaselineCell(rows=9)] * 6),
    )
    assert lines_of(blocks_of(baseline)[0].grids[0])[1:] == [
        f"Age, mean (SD) | 61.2 (1.0) | 60 (10) | 58.5 (9.5) | 70.0 ({NONE}) | hidden | {NONE}",
        "Arm, n (%)",
        "a | 1,200 (99.9%) | 12 (<0.1%) | 12 (0.1%) | 0 (0.0%) | hidden | < 7",
        "Missing" + " | 9" * 6,
    ]
    data = study_table(study_of(baseline), "baseline")
    assert [*data.columns][4:10] == ["group", "rows", "hidden", "percent", "mean", "deviation"]
    assert [data.rows[row][4:10] for row in (0, 6, 11)] == [
        ("0", 20, "", None, 61.234, 0.9876),
        ("0", 1200, "", 99.94, None, None),
        ("5", None, "small", None, None, None),
    ]


def test_a_wide_table_1_goes_on_below_with_the_cells_of_its_further_groups():
    (table,) = blocks_of(baseline_of(BaselineLine(kind="rows", cells=[BaselineCell(rows=10 + i) for i in range(8)])))
    assert [*map(lines_of, table.grids)] == [
        ["Characteristic | 0 | 1 | 2 | 3 | 4 | 5", "Rows | 10 | 11 | 12 | 13 | 14 | 15"],
        ["Characteristic | 6 | 7", "Rows | 16 | 17"],
    ]


def test_the_terminal_has_the_adjusted_estimates_and_hides_the_same_counts():
    parts = list(study_summary(STUDY))
    (effects,) = (part for part in parts if not isinstance(part, str))
    assert [[*map(str, column.cells)] for column in effects.columns[1:]] == [
        ["b vs a", "per 10"],
        ["2.00 (1.50 to 3.00)", "1.20 (0.90 to 1.70)"],
        ["0.002", "0.300"],
    ]
    printed = "\n".join(map(str, parts))
    for fact in "(events/rows) – a: < 7/400; b: hidden/500", "42% among 2 of 3 sites", "p = 0.080", "6 of 7 analyses":
        assert fact in printed


@pytest.mark.parametrize(
    ("breaks", "is_right_closed", "includes_ends", "names"),
    [
        ((0, 5, 9), True, False, ["over 0 to 5", "over 5 to 9"]),
        ((0, 5, 9), True, True, ["0 to 5", "over 5 to 9"]),
        ((0, 5, 9), False, False, ["0 to under 5", "5 to under 9"]),
        ((0, 5, 9), False, True, ["0 to under 5", "5 to 9"]),
        ((None, -5, None), True, False, ["−5 or less", "over −5"]),
        ((None, 5, None), False, False, ["under 5", "5 or more"]),
    ],
)
def test_the_name_of_a_band_says_which_limits_it_includes(breaks, is_right_closed, includes_ends, names):
    bands = Bands(of=AGE.expression, breaks=breaks, is_right_closed=is_right_closed, includes_ends=includes_ends)
    in_order = plan.PlanVariable(text="", label="", expression=bands, levels=("(0,5]", "(5,9]"))
    releveled = in_order.model_copy(update={"expression": Groups(of=bands, groups=((1,), (0,)))})
    assert [*level_names(in_order).values()] == [*level_names(releveled).values()][::-1] == names
    assert [*level_names(in_order.model_copy(update={"levels": ("young", "old")})).values()] == ["young", "old"]


def test_the_appendix_has_all_that_a_reader_needs_to_repeat_the_plan():
    merged = Groups(of=ColumnValue(name="stage"), groups=((2,), (0, 1)))
    stage = plan.PlanVariable(text="stage", label="Stage", expression=merged, levels=("late", "early"))
    clustered = model("main", formula=regression([stage], cluster="id"), where=[variable("age > 70")])
    columns = [
        plan.DeclaredColumn(name="stage", type="category", categories=("1", "2", "3")),
        plan.DeclaredColumn(name="age", type="number", unit="years", low=0, high=110.5, missing=(999, "n/a")),
        plan.DeclaredColumn(name="seen", type="date", low=365, misfits="missing"),
    ]
    study = study_of(clustered, CURVES, VALIDATION, REFUSED, columns=columns, where=[variable("adult")])
    assert [line for grid in plan_table(study).grids for line in lines_of(grid)[1:]] == [
        "All analyses | where adult",
        "models.main | formula; binomial; clustered by id; where age > 70",
        "curves.all | Surv(days, died) ~ arm; every 10; until 20",
        "validations.old | formula; binomial",
        "models.rare (refused) | formula; binomial",
        "validations.old",
        "age | 0.25",
        "stage (Stage) | category: 1 = early, 2 = early, 3 = late",
        "age | number; in years; at least 0; at most 110.5; missing if 999, n/a",
        "seen | date; at least 1971-01-01; cells that do not fit count as missing",
    ]


def test_numbers_and_tests_are_rounded_as_journals_print_them():
    numbers = [0, 0.12, -18_607.6, 9.996, 1e-6, 9e-7, -1e9]
    texts = ["0", "0.120", "−18,608", "10.0", "0.00000100", "9.00e−07", "−1.00e+09"]
    assert [*map(estimate_text.number_text, numbers)] == texts
    assert [*map(estimate_text.p_text, [None, 0.00099, 0.001, 0.0496])] == [NONE, "<0.001", "0.001", "0.050"]
    by_f = chi_square("F", "arm", 12.345, 0.00099).model_copy(update={"residual_freedom": 57})
    assert estimate_text.significance_text(by_f) == "F(2, 57) = 12.35, p < 0.001"
    assert estimate_text.significance_text(chi_square("Wald", "arm", 1, 0.001)) == "χ²(2) = 1.00, p = 0.001"
    assert estimate_text.interval_text(Interval(-120.02, -120.04, 3)) == "−120 (−120 to 3)"


@pytest.mark.parametrize(
    ("changes", "is_same"),
    [
        ({"aic": 46.28 * (1 + 1e-10), "notes": ("Other words.",), "method": ("Others.",)}, True),
        ({"aic": 46.28 * (1 + 1e-8)}, False),
        ({"rows": 901}, False),
        ({"clusters": None}, False),
        ({"levels": ()}, False),
        ({"coefficients": (INTERCEPT, OF_ARM)}, False),
        ({"coefficients": (INTERCEPT, OF_ARM, OF_AGE.model_copy(update={"crude": OF_AGE.estimate}))}, False),
    ],
)
def test_a_replay_compares_each_number_of_a_study_but_not_its_last_digits_or_its_words(changes, is_same):
    entry, result = MAIN
    recorded, changed = study_of(FLOW, MAIN), study_of(FLOW, (entry, result.model_copy(update=changes)))
    assert have_same_numbers(recorded, changed) == have_same_numbers(changed, recorded) == is_same
