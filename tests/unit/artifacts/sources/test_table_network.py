"""The suggested network for tables learns from missing values and heavy tails at sites, and keeps what it learned."""

import math
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import torch

import fedbus
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.fields import BEST_BY
from fedbus.artifacts.engines.sessions import InferenceSession
from fedbus.artifacts.graph_names import INPUTS
from fedbus.artifacts.sources.suggested_models import MANY_NUMBERS, suggest_model
from fedbus.artifacts.sources.table_network import TableFeatures
from fedbus.coordinator.common_schema import merged_schema
from fedbus.data.dataset import DatasetManifest
from fedbus.data.tables.schema import (
    CategoryColumn,
    ClassLabel,
    ContinuousLabel,
    NumberColumn,
    Scaling,
    TableSchema,
    YesNoColumn,
    schema_file,
)
from fedbus.models.export import write_model
from fedbus.models.run_model import ExportFormat, fetched_model
from fedbus.preparing.sites.site_run import with_criterion
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup

LABEL = ClassLabel(name="ill", classes=("no", "yes"))
YEAR = 2011.37
"""A mean that float32 rounds by much more than the tolerance of a missing value."""
TABLE = TableSchema(
    columns=(
        CategoryColumn(name="ward", categories=("north",)),
        NumberColumn(name="year", low=2000, high=2020, gap=YEAR),
        YesNoColumn(name="smokes", gap=0.25),
        NumberColumn(name="dose", low=0, high=9),
    ),
    label=LABEL,
)
SCALING = Scaling(mean=(0, 0, YEAR, 0, 4), deviation=(1, 1, 3, 1, 2))


def debtors(seed: int, count: int) -> pd.DataFrame:
    """Return rows whose label depends on a missing value and on the logarithm of an amount. The rest is noise."""
    draw = np.random.default_rng(seed)
    size, has_no_income = draw.normal(size=count), draw.random(count) < 0.15
    logit = size + 4 * has_no_income - 3
    return pd.DataFrame(
        {
            "debt": np.exp(8 + 1.5 * size).round(2),
            "income": np.where(has_no_income, np.nan, draw.normal(3000, 800, count).round(2)),
            **{name: draw.normal(size=count).round(3) for name in ("age", "rent", "term", "rate", "fee", "stay")},
            "fails": np.where(draw.logistic(size=count) < logit, "yes", "no"),
        }
    )


@pytest.mark.large
def test_a_default_run_at_sites_learns_from_missing_values_and_heavy_tails_and_keeps_it(tmp_path):
    sites = {name: tmp_path / f"{name}.csv" for name in ("oslo", "lyon")}
    debtors(0, 2400).to_csv(sites["oslo"], index=False)
    debtors(1, 600).to_csv(sites["lyon"], index=False)
    summaries = {name: summary_of(SiteSetup(file)) for name, file in sites.items()}
    schema = tmp_path / "schema.json"
    schema.write_bytes(merged_schema(summaries, "fails")[0])

    run = fedbus.simulate(sites=sites, like=schema, skip_alone=True)

    evaluations = [event.data for event in run.events() if isinstance(event.data, ModelEvaluated)]
    aucs = [evaluation.updated.auc for evaluation in evaluations if evaluation.round]
    # A plain perceptron with the rate 0.05 stays below 0.8. One round differs from the next by about 0.01.
    assert min(aucs) > 0.82
    assert np.mean(aucs[-3:]) > np.mean(aucs[:3]) - 0.02
    assert run.report().best_by == "auc"


@pytest.mark.parametrize("scaling", [SCALING, None])
def test_only_a_missing_value_sets_the_flag_of_its_column(scaling):
    rows = np.array([[1, 0, YEAR, 1, 4], [0, 0, 2011.38, 0.25, 4], [0, 1, 2011, 0, 0]], np.float32)
    if scaling:
        rows = ((rows - scaling.mean) / scaling.deviation).astype(np.float32)
    features = TableFeatures(TABLE, scaling, has_bins=False)(torch.from_numpy(rows))
    assert features[:, 5:].tolist() == [[1, 0], [0, 1], [0, 0]]


def test_the_description_of_the_features_computes_them():
    module = TableFeatures(TABLE, SCALING, has_bins=True)
    row = [0, 1, 0.4, 0.25, -1e6]
    described = eval(module.extra_repr(), {"x": row, "asinh": math.asinh})
    assert len(described) == module.width
    assert module(torch.tensor([row]))[0].tolist() == pytest.approx(described, abs=1e-5)


def dataset_of(table: TableSchema) -> DatasetManifest:
    values = len(table.value_names)
    return DatasetManifest(name="x", licence="x", notice="", classes=LABEL.classes, values=values, table=table)


@pytest.mark.parametrize(("numbers", "features"), [(MANY_NUMBERS, 8 * MANY_NUMBERS), (MANY_NUMBERS + 1, 101)])
def test_a_table_with_many_numbers_gets_no_bins(numbers, features):
    table = TableSchema(columns=(NumberColumn(name="signal", low=0, high=1, width=numbers),), label=LABEL)
    assert suggest_model(dataset_of(table)).module[1].in_features == features


def test_own_code_gets_layers_that_it_can_compute_itself():
    module = suggest_model(dataset_of(TABLE), for_code=True).module
    shapes = {name: tuple(tensor.shape) for name, tensor in module.state_dict().items()}
    assert shapes == {"0.weight": (128, 5), "0.bias": (128,), "2.weight": (2, 128), "2.bias": (2,)}


@pytest.mark.parametrize(
    ("label", "settings", "criterion"),
    [
        (LABEL, {}, "auc"),
        (LABEL, {"best_by": "accuracy"}, "accuracy"),
        (LABEL, {"stop_at": 0.8}, None),
        (LABEL, {"sources": {"artifacts": "own"}}, None),
        (ClassLabel(name="ill", classes=tuple(map(str, range(101)))), {}, None),
        (ContinuousLabel(name="days", low=1, high=2, levels=(1, 2)), {}, None),
    ],
)
def test_the_auc_chooses_the_best_round_only_where_it_exists_and_nothing_else_is_meant(
    tmp_path: Path, label, settings, criterion
):
    schema = tmp_path / "schema.json"
    schema.write_bytes(schema_file(TABLE.model_copy(update={"label": label}), SCALING).to_json())
    assert with_criterion(Draft(settings), schema).get(BEST_BY) == criterion


@pytest.mark.large
async def test_the_engines_and_the_exported_model_see_the_same_missing_values(tmp_path):
    held_out = debtors(3, 100)
    held_out.to_csv(tmp_path / "held_out.csv", index=False)
    debtors(2, 400).to_csv(tmp_path / "debtors.csv", index=False)
    data = fedbus.prepare(
        tmp_path / "debtors.csv", tmp_path / "data", label="fails", held_out=tmp_path / "held_out.csv"
    )
    settings = {"data": data, "model": data.suggest_model(), "users": 4, "rounds": 1, "workers": 1}
    run = fedbus.simulate(**settings)
    loss = pytest.approx(run.report().final.loss, rel=1e-3)
    assert fedbus.simulate(**settings, together=True).report().final.loss == loss
    assert fedbus.simulate(**settings, engine="torch").report().final.loss == loss

    async with fetched_model(run._bus, run.view.started, None) as model:
        write_model(model, tmp_path / "model", [ExportFormat.ONNX])
        imputed_at = {column.name: column.gap for column in model.table.columns}
    raw = held_out[[*imputed_at]].fillna(imputed_at).to_numpy(np.float32)
    (logits,) = InferenceSession(str(tmp_path / "model" / "inference.onnx")).run(None, {INPUTS: raw})
    labels = torch.tensor((held_out.fails == "yes").to_numpy(np.int64))
    assert torch.nn.functional.cross_entropy(torch.from_numpy(logits), labels).item() == loss
