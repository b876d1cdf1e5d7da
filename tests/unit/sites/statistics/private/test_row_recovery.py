"""The known ways to recover a row, against a site with ``--epsilon``."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fedbus.agents.core.privacy.row_budget import SUMMARY_SHARE, best_guess, cost_of, deviation_for
from fedbus.data.sites.noisy_summary import Noise, noisy_summary
from fedbus.data.sites.reading import open_source
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, DateColumn, NumberColumn, YesNoColumn
from fedbus.data.tables.single_cells import cells_of, values_of
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.learners.opening import first_summary
from fedbus.statistics.fits.noisy_schedule import COUNT_ROUNDS, ROUNDS, SHARES
from fedbus.statistics.fits.noisy_state import Features, Histogram
from tests.support.fits import cohort
from tests.support.private_site import AGE, LAST_STEP, Asked, site_with
from tests.unit.sites.statistics.fits.test_fits import own_folder

__all__ = ["own_folder"]
OTHERS = cohort(0).fillna(50).assign(code=[f"P{row}" for row in range(300)], patient_id=range(300))
OTHERS.loc[:8, "ward"] = "annex"
TARGET = {"age": 101.5, "dose": 7, "smoker": "yes", "ward": "east", "ill": 1, "code": "Zebulon", "patient_id": 999}
HUGE = 1e6


def with_target(**cells) -> pd.DataFrame:
    return pd.concat([OTHERS, pd.DataFrame([TARGET | cells])])


def feature(knots, *values) -> tuple[Features]:
    return (Features(input=0, knots=knots, values=(values,)),)


def only_word(name: str, word: str) -> dict:
    return {"columns": (CategoryColumn(name=name, categories=(word,)),), "features": feature((0, 1), HUGE, 0, 0)}


LINE = feature((0, 200), 0, 200, 0)
WAYS = {
    "ids as categories": only_word("code", "Zebulon"),
    "a guessed rare word": only_word("ward", "leprosy") | {"cells": {"ward": "leprosy"}},
    "the tenth row of a word": only_word("ward", "annex") | {"cells": {"ward": "annex"}},
    "knots around one row": {"features": feature((101.4, 101.5, 101.6), 0, HUGE, 0, 0)},
    "a cut beside one row": {"features": feature((101.4, 101.5), 0, HUGE, 0)},
    "a steep model": {"features": LINE, "model": {"constant": 101.5, "coefficients": (-HUGE, HUGE)}},
    "a huge outlier": {"features": feature((0, 3e38), 0, HUGE, 0), "cells": {"age": 1e30}},
    "gap codes for all others": {
        "columns": (AGE.model_copy(update={"gap_codes": tuple(OTHERS.age)}),),
        "features": LINE,
    },
    "a class of one row": {"label": ClassLabel(name="code", classes=("Zebulon", "nobody")), "features": LINE},
    "one row more in the file": {"features": LINE, "model": {"constant": 1}},
}


@pytest.mark.parametrize("way", WAYS)
def test_a_targeted_row_stays_far_below_the_noise(way):
    plan = WAYS[way]
    stages = (0, COUNT_ROUNDS, LAST_STEP)
    OTHERS[:50].to_csv("held_out.csv", index=False)
    answers, told = [], []
    for rows in (OTHERS, with_target(**plan.get("cells", {}))):
        site = site_with(rows, held_out=Path("held_out.csv"))
        formula = Asked(site, **{name: plan[name] for name in ("columns", "label") if name in plan})
        model = {"constant": 0} | plan.get("model", {})
        answers.append([formula.sums(formula.state(stage, plan["features"], **model)) for stage in stages])
        told.append(formula.told)

    assert told[0] == told[1]
    for stage, without, with_row in zip(stages, *answers, strict=True):
        assert 0.1 < np.linalg.norm(with_row - without) < 1 + 1e-6
        assert deviation_for(cost_of(3) * SHARES["linear"].stages[stage].share) > 5


def test_the_noise_is_as_large_as_the_ledger_says():
    site = site_with(OTHERS)
    formula = Asked(site)
    empty = Histogram(knots=tuple(range(1000, 2000)))
    noise = formula.sums(formula.state(0).model_copy(update={"histograms": (empty, empty)})).reshape(2, -1)[:, 1:]

    assert noise.std() == pytest.approx(site.budget.ledger.cost**-0.5, rel=0.05)


def test_the_whole_budget_on_one_label_guesses_no_better_than_the_site_is_told():
    """Each further feature is 0 in all rows, and so gives another draw of the noise."""
    OTHERS[:50].to_csv("held_out.csv", index=False)
    probe = Features(input=0, knots=(101.4, 101.5), values=((0, 2, 0), *[(0, 0, 0)] * 900))
    means = []
    for ill in (0, 1):
        formula = Asked(site_with(with_target(ill=ill), held_out=Path("held_out.csv")))
        states = [formula.state(features=(probe,), constant=0, hessian_scale=1 / number) for number in range(1, 20)]
        means.append(np.mean([formula.sums(state)[3:] for state in states[:-1]], axis=0))
        with pytest.raises(SiteProblemError, match="more answers"):
            formula.sums(states[-1])

    right_guesses = np.mean(means[0][1:] < (means[1][0] - means[0][0]) / 2)
    assert right_guesses == pytest.approx(best_guess(cost_of(3)), abs=0.04)
    assert round(best_guess(cost_of(3)), 2) == 0.76


def test_a_crafted_model_gets_scores_once_and_with_noise():
    formula = Asked(site_with(cohort(0, count=2000), 1), row_epsilon=1)
    formula.sums(formula.state())
    assert formula.scores(formula.state()).problem == "last_only"
    first = formula.scores(formula.state(ROUNDS))

    assert first.score.auc != 0.5
    assert first.examples != len(formula.site.learner.rows.held_out)
    assert (first.alone, first.description) == (None, None)
    assert formula.scores(formula.state(ROUNDS)) == first
    assert formula.scores(formula.state(ROUNDS, constant=2)).score is None
    with pytest.raises(SiteProblemError, match="more answers"):
        formula.sums(formula.state(constant=2))


@pytest.mark.parametrize("name", ["patient_id", "Patient_ID", "ward", "WARD"])
def test_an_id_or_a_withheld_column_is_never_read(name):
    with pytest.raises(SiteProblemError, match=r"an id|--without"):
        Asked(site_with(OTHERS, without=("ward",)), (CategoryColumn(name=name, categories=("999",)),))


def table_of(rows: pd.DataFrame):
    with open_source(site_with(rows).data, None, (), lambda note: None) as source:
        return source.data


@pytest.mark.parametrize("odd", ["word", "1.5-", "007", "2 lb", "1e39", "inf", "5 May 2020", "maybe", "2.5", ""])
def test_an_odd_row_changes_how_no_other_row_is_read_or_summarised(odd):
    usual = {
        "whole": ["1", "2"],
        "fraction": ["1.50", "2.0"],
        "grade": ["2-", "3"],
        "mass": ["1 kg", "2 kg"],
        "answer": ["yes", "no"],
        "truth": ["True", "False"],
        "day": ["2020-01-02", "2021-03-04"],
    }
    rows = pd.DataFrame(usual).iloc[[0, 1, 1] * 20]
    before = table_of(rows)
    after = table_of(pd.concat([rows[:1], pd.DataFrame([dict.fromkeys(usual, odd) | {"grade": odd or "3"}]), rows[1:]]))
    for name, words in usual.items():
        for column in (
            NumberColumn(name=name, low=0, high=1),
            NumberColumn(name=name, low=0, high=1, unit="kg"),
            YesNoColumn(name=name),
            DateColumn(name=name, first="2020-01-01"),
            CategoryColumn(name=name, categories=(*words, "1.5")),
        ):
            first, second = (values_of(column, cells_of(table, name), Notation()) for table in (before, after))
            np.testing.assert_array_equal(first, np.delete(second, 1), err_msg=repr(column))

    # Without noise, and with a threshold of 2.3 rows or more, the summaries show the row itself.
    one, other = (
        noisy_summary(table, Notation(), Noise(lambda counts: counts, 1, 0.1), ()) for table in (before, after)
    )
    for first, second in zip(one.columns, other.columns, strict=True):
        assert first.model_dump(exclude={"magnitudes"}) == second.model_dump(exclude={"magnitudes"})
        assert np.abs(np.subtract(first.magnitudes, second.magnitudes)).sum() <= 2
    assert sum(column.noise**-2 for column in one.columns) < 1


def test_a_summary_has_noise_in_every_count_and_no_rare_word():
    text = first_summary(site_with(with_target())).decode()
    columns = {column["name"]: column for column in json.loads(text)["columns"]}

    assert not any(word in text for word in ("Zebulon", "annex", "sums", '"count"', "gaps"))
    assert columns.pop("patient_id") == {"name": "patient_id", "type": "id"}
    assert 0 < abs(columns["smoker"]["frequent"]["no"] - (OTHERS.smoker == "no").sum()) < 60
    assert np.std(columns["ill"]["magnitudes"][2:]) == pytest.approx(columns["ill"]["noise"], rel=0.25)
    assert sum(column["noise"] ** -2 for column in columns.values()) < SUMMARY_SHARE * cost_of(3)
