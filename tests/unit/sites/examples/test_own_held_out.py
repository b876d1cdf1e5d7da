"""A site scores a model only on those rows of its own ``--held-out`` file that are new to the training."""

from __future__ import annotations

from dataclasses import replace

import pandas as pd
import pytest

from fedbus.sites.examples.doubts import doubts_of
from fedbus.sites.examples.site_data import read_examples
from fedbus.sites.statistics.fits.reading import read_rows
from fedbus.statistics.fits.formula import formula_of
from tests.unit.sites.examples.test_site_data import agree, code_run, own_folder, patients, site

__all__ = ["own_folder"]

VISITS = patients(0, 300).assign(patient_id=[f"P{row // 3}" for row in range(300)])
LATER_VISITS = patients(1, 90).assign(patient_id=[f"P{90 + row // 3}" for row in range(90)])


@pytest.mark.parametrize(
    ("training", "held_out", "scored"),
    [
        pytest.param(VISITS, LATER_VISITS, 60, id="ten known persons"),
        pytest.param(patients(0), pd.concat([patients(1, 60), patients(0)[:30]]), 60, id="copies"),
        pytest.param(patients(0), patients(0), 0, id="the same rows"),
        pytest.param(patients(0).assign(id=range(200)), patients(1, 60).assign(id=range(60)), 60, id="numbered rows"),
    ],
)
def test_known_persons_and_copies_are_not_scored(training: pd.DataFrame, held_out: pd.DataFrame, scored: int) -> None:
    lyon = site("lyon", training, held_out=site("test", held_out).data)
    agree(lyon)
    run = code_run()
    trained, tested = read_examples(lyon, run)
    assert (len(trained.examples), len(tested.examples)) == (len(training), scored)
    assert not {"persons", "copies"} & {*doubts_of(lyon, run)}


@pytest.mark.parametrize(("fit", "training"), [("additive", 300), ("linear", 330)])
def test_a_fit_scores_no_known_person_and_estimates_use_all_rows(fit: str, training: int) -> None:
    lyon = site("lyon", VISITS, held_out=site("test", LATER_VISITS).data)
    agree(lyon)
    run = code_run()
    config = run.started.config.model_copy(update={"fit": fit})
    run = replace(run, started=run.started.model_copy(update={"config": config}))
    read = read_rows(lyon, run, formula_of(run.dataset.table, run.dataset.scaling))
    assert (read.training, len(read.rows)) == (training, training + 60)
    assert read.rows[read.training :].person_count == 20
