"""The models that fedbus suggests fit the examples and labels of their dataset."""

from __future__ import annotations

import pytest
import torch

from fedbus.artifacts.building.model_checks import check_outputs
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.example_form import form_of
from fedbus.artifacts.model_specs import TargetScale, VectorSpec
from fedbus.artifacts.sources.declared_model import Images, Model, Vectors, with_labels
from fedbus.artifacts.sources.suggested_models import _rate_for_vectors, suggest_model
from fedbus.data.dataset import DatasetManifest, ExampleEntry
from fedbus.data.image_format import ImageFormat
from fedbus.data.tables.schema import CategoryColumn, ContinuousLabel, NumberColumn, TableSchema

LEVELS = (10.0, 20.0, 40.0)
PRICES = TableSchema(
    columns=(NumberColumn(name="size", low=0, high=1),),
    label=ContinuousLabel(name="price", low=10, high=40, levels=LEVELS),
)


def dataset(**form: object) -> DatasetManifest:
    content = {"name": "x", "licence": "x", "notice": "", "classes": ("a", "b", "c"), **form}
    return DatasetManifest.model_validate(content)


def prices(*labels: str) -> DatasetManifest:
    entries = tuple(ExampleEntry(id=str(at), source="", label=label) for at, label in enumerate(labels))
    parts = ({"path": "vectors-00000.safetensors", "first": 0, "count": len(labels), "sha256": "0" * 64},)
    return dataset(values=1, classes=("10", "20", "40"), table=PRICES, images=entries, parts=parts)


@pytest.mark.parametrize(
    "data",
    [
        dataset(values=1),
        dataset(values=784),
        prices("10", "40", "40"),
        *(dataset(image=ImageFormat(size=size, channels=channels))
          for size, channels in ((1, 1), (8, 1), (17, 3), (28, 1), (100, 3), (224, 3), ((64, 128), 1), ((9, 300), 3))),
        *(dataset(tokens=tokens, vocabulary=vocabulary) for tokens, vocabulary in ((1, 256), (64, 256), (9, 30_000))),
    ],
    ids=lambda data: str(data.form),
)  # fmt: skip
def test_a_suggested_model_fits_its_dataset_and_depends_only_on_the_seed(data: DatasetManifest) -> None:
    model = suggest_model(data)
    spec = model.describe(1)
    assert (form_of(spec), spec.classes) == (data.form, data.classes)
    examples = torch.zeros(2, *spec.input_shape)
    check_outputs(model.module, examples.long() if data.tokens else examples, spec)
    parameters = [torch.cat([value.flatten() for value in suggest_model(data, seed=seed).module.parameters()])
                  for seed in (0, 0)]  # fmt: skip
    assert torch.equal(*parameters)
    assert len(parameters[0]) < 200_000


def test_a_suggested_classifier_of_texts_ignores_the_padding() -> None:
    model = suggest_model(dataset(tokens=6, vocabulary=256)).module
    torch.nn.init.normal_(model.get_parameter("weights.weight"), generator=torch.Generator().manual_seed(1))
    short, long = torch.tensor([[1, 2, 3, 4, 256, 256]]), torch.tensor([[1, 2, 3, 4]])
    assert torch.allclose(model(short), model(long))
    assert not torch.allclose(model(short), model(torch.tensor([[1, 2, 3, 5, 256, 256]])))


def test_many_numbers_get_a_lower_learning_rate_but_many_categories_do_not() -> None:
    towns = tuple(CategoryColumn(name=name, categories=tuple("abcdefghi")) for name in "abcdefghijk")
    words = dataset(values=110).model_copy(update={"table": PRICES.model_copy(update={"columns": towns})})
    assert [_rate_for_vectors(data) for data in (dataset(values=100), dataset(values=101), words)] == [
        0.05,
        0.005,
        0.05,
    ]


def test_no_language_model_is_suggested() -> None:
    with pytest.raises(ExportError, match="no language model"):
        suggest_model(dataset(tokens=8))


def test_a_model_of_a_regression_target_returns_one_value() -> None:
    target_scale = TargetScale(mean=30, deviation=200**0.5)
    assert suggest_model(prices("10", "40", "40")).quantity == target_scale
    own = with_labels(Model(torch.nn.Linear(1, 3), Vectors(1)), ("10", "20", "40"), target_scale)
    assert own.kind == "regression"
    spec = own.describe(1)
    assert isinstance(spec, VectorSpec)
    with pytest.raises(ExportError, match=r"shape \[2, 3\], but the labels are numbers.*one value: \[2, 1\]"):
        check_outputs(own.module, torch.zeros(2, 1), spec)
    check_outputs(torch.nn.Sequential(torch.nn.Linear(1, 1), torch.nn.Flatten(0)), torch.zeros(2, 1), spec)
    with pytest.raises(ExportError, match="only a model of vectors"):
        with_labels(Model(own.module, Images(8)), ("10", "20"), target_scale)


def test_an_own_loss_of_a_regression_target_gets_standardised_values() -> None:
    target_scale = TargetScale(mean=20, deviation=10)
    model = Model(torch.nn.Linear(1, 1), Vectors(1), loss=torch.nn.HuberLoss(delta=0.5))
    loss = with_labels(model, ("10", "20", "40"), target_scale).loss
    assert loss is not None
    values, levels = torch.tensor([[-3.0], [0.2], [2.1]]), torch.tensor([-1.0, 0.0, 2.0])
    targets = torch.eye(3)[[0, 2, 1]]
    expected = torch.nn.HuberLoss(delta=0.5)(values, torch.tensor([[-1.0], [2.0], [0.0]]))
    torch.testing.assert_close(loss(-(values - levels).square(), targets), expected)
