"""However a true table is exported, a plan gives that table's result or refuses. Its answer then settles the rest."""

import re

import numpy as np
import pytest

import fedbus
from fedbus.statistics.studies.plan_checks import PlanError
from tests.support.true_tables import CASES, FORMATS, ROWS, Written, write_site

pytestmark = pytest.mark.usefixtures("shared_reader")
PAIRS = [(FORMATS[index], FORMATS[(index + 1) % len(FORMATS)]) for index in range(0, len(FORMATS), 2)]


def exported(folder, formats, seed):
    """Write a site in each format. Return their files, each case's true slope, and the cases that are harmless."""
    random = np.random.default_rng(seed)
    sites, truths, outcomes, harmless = {}, {name: [] for name in CASES}, [], {*CASES}
    for site, file in zip("ab", formats, strict=True):
        outcome = random.normal(size=ROWS).round(2).tolist()
        columns = {"y": Written(outcome)}
        for name, case in CASES.items():
            truth, columns[name] = case.draw(random)
            truths[name] += [np.nan if value is None else case.truth(value) for value in truth]
            harmless -= set() if columns[name].is_harmless else {name}
        outcomes += outcome
        sites[site] = folder / site / file
        sites[site].parent.mkdir()
        write_site(sites[site], columns)
    return sites, {name: slope(np.array(x, float), np.array(outcomes)) for name, x in truths.items()}, harmless


def slope(x, y):
    is_known = ~np.isnan(x)
    return np.polyfit(x[is_known], y[is_known], 1)[0], is_known.sum()


def slopes(folder, sites, declarations):
    """Return the slope and the rows of each case that is refused neither at the start nor at a site."""
    variables = [f"{name} = {{ {declared} }}" for name, declared in declarations.items() if declared]
    models = [f"[models.{name}]\nformula = 'y ~ {CASES[name].term.format(x=name)}'" for name in declarations]
    plan = folder / "plan.toml"
    plan.write_text("\n".join(["[variables]", *variables, *models]), encoding="utf-8")
    try:
        run = fedbus.simulate(sites=sites, plan=plan, approve_small_cells=True)
    except PlanError as error:
        refused = {*re.findall(r"(?:variables|models)\.(\w+)", str(error))}
        if not refused:
            raise
        return slopes(folder, sites, {name: text for name, text in declarations.items() if name not in refused})
    estimates = run.table("coefficients").groupby("model").estimate.last()
    rows = run.table("models").set_index("model").rows
    return {name.removeprefix("models."): (estimates[name], rows[name]) for name in estimates.index}


@pytest.mark.parametrize(
    ("formats", "seed"),
    [
        *((formats, seed) for seed, formats in enumerate(PAIRS)),
        *(
            pytest.param((first, second), seed, marks=pytest.mark.full)
            for seed, (first, second) in enumerate(
                zip(FORMATS * 3, [*FORMATS, *FORMATS[::-1], *FORMATS[5:], *FORMATS[:5]], strict=True), 100
            )
        ),
    ],
)
@pytest.mark.in_ci("formats0-0", "formats2-2", "formats3-3", "formats4-4")
def test_a_result_is_that_of_the_true_table_and_only_a_doubtful_column_is_refused(tmp_path, formats, seed):
    sites, expected, harmless = exported(tmp_path, formats, seed)

    found = slopes(tmp_path, sites, {name: case.declared for name, case in CASES.items()})
    assert harmless <= found.keys()
    answers = {name: case.answered for name, case in CASES.items() if case.answered and name not in found}
    answered = slopes(tmp_path, sites, answers)
    assert answered.keys() == answers.keys()
    for name, result in (found | answered).items():
        assert result == pytest.approx(expected[name], rel=1e-6, abs=1e-9), name
