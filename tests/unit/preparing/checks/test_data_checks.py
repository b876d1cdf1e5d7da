"""A run starts only with datasets that match each other: the same table schema, and classes that users have."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.data.dataset import ExampleEntry
from fedbus.data.examples import Examples, write_examples
from fedbus.data.tables.schema import (
    CategoryColumn,
    ClassLabel,
    ContinuousLabel,
    DateColumn,
    LeftOutColumn,
    NumberColumn,
    TableSchema,
    YesNoColumn,
)
from fedbus.preparing.checks.data_checks import DataMismatchError, check_schema
from fedbus.preparing.checks.run_data import read_run_data
from fedbus.requests.sources import RunSources
from tests.broker.test_run_data import model_of, settings

AGE, JOB = NumberColumn(name="age", low=18, high=90), CategoryColumn(name="job", categories=("cook", "nurse"))
SINCE, SMOKER = DateColumn(name="since", first="2020-01-31"), YesNoColumn(name="smoker")
COLUMNS = (AGE, JOB, SINCE, SMOKER)
SCHEMA = TableSchema(columns=COLUMNS, label=ClassLabel(name="ill", classes=("no", "yes")))
PRICE = ContinuousLabel(name="price", low=1, high=2, levels=(1.0, 2.0))


@pytest.mark.parametrize(
    ("change", "difference"),
    [
        ({"columns": COLUMNS[1:]}, "different columns: only users has age"),
        ({"columns": COLUMNS[::-1]}, "different columns: the same names in another order"),
        (
            {"columns": (AGE, JOB.model_copy(update={"categories": ("cook", "n" * 50)}), SINCE, SMOKER)},
            f"categories in column job: only new has {'n' * 39}…; only users has nurse",
        ),
        (
            {"columns": (AGE.model_copy(update={"gap": 41.5}), *COLUMNS[1:])},
            "replacements for missing values: only new has 41.5 in age; only users has nothing in age",
        ),
        (
            {"columns": (AGE, JOB, SINCE.model_copy(update={"first": "2019-12-01"}), SMOKER)},
            "only new has days since 2019-12-01; only users has days since 2020-01-31",
        ),
        ({"label": ClassLabel(name="dead", classes=("no", "yes"))}, "label columns: only new has dead"),
        ({"label": ClassLabel(name="ill", classes=("no", "Yes"))}, "classes: only new has Yes; only users has yes"),
        ({"label": PRICE.model_copy(update={"name": "ill"})}, "labels: only new has quantity; only users has classes"),
    ],
)
def test_another_schema_is_refused_with_the_first_difference(change: dict[str, object], difference: str) -> None:
    with pytest.raises(DataMismatchError) as refused:
        check_schema(Path("new"), SCHEMA.model_copy(update=change), Path("users"), SCHEMA)
    assert difference in refused.value.message
    assert "\n" not in refused.value.message
    assert refused.value.hint.endswith("fedbus data prepare SOURCE --like users")


def test_a_schema_may_differ_in_what_changes_no_example() -> None:
    columns = (AGE.model_copy(update={"high": 99.0}), *COLUMNS[1:])
    left_out = (LeftOutColumn(name="id", reason="numbers the rows"),)
    same = SCHEMA.model_copy(update={"columns": columns, "left_out": left_out, "decimal": ",", "user": "clinic"})
    check_schema(Path("new"), same, Path("users"), SCHEMA)
    for one, other in ((None, SCHEMA), (SCHEMA, None), (None, None)):
        check_schema(Path("new"), one, Path("users"), other)


def write(folder: Path, labels: Sequence[str | None], table: TableSchema | None = None) -> Path:
    """Write vectors of two values with these labels."""
    entries = [ExampleEntry(id=str(row), source=f"row {row}", label=label) for row, label in enumerate(labels)]
    values = np.zeros((len(labels), 2), np.float32)
    examples = Examples(values, entries, ("a", "b", "c", "A"), table=table)
    write_examples(folder, examples, name=folder.name, licence="MIT")
    return folder


@pytest.fixture(scope="module")
def artifacts(tmp_path_factory: pytest.TempPathFactory) -> Path:
    model = {"values": 2, "classes": ["a", "b", "c", "A"]}
    return model_of("vectors", model, tmp_path_factory.mktemp("model") / "own", base={"own": True})


def test_held_out_classes_that_no_user_has_are_refused_with_both_lists(artifacts: Path, tmp_path: Path) -> None:
    users, held_out = write(tmp_path / "users", "ab" * 4), write(tmp_path / "held_out", "Ab" * 3)
    with pytest.raises(DataMismatchError) as refused:
        read_run_data(settings("vectors", 2, 2), RunSources(artifacts, users))
    assert refused.value.message == f"{held_out} has the classes A, which no user has; {users} has a, b"
    write(tmp_path / "held_out", "A")
    with pytest.raises(DataMismatchError, match="which no user has"):
        read_run_data(settings("vectors", 2, 2), RunSources(artifacts, users))


def test_runs_in_which_users_may_have_every_held_out_class_are_accepted(artifacts: Path, tmp_path: Path) -> None:
    config = settings("vectors", 2, 2)
    held_out = write(tmp_path / "held_out", "abc" * 3)

    # The partition gives away only the first examples. The dataset has all classes.
    assert read_run_data(config, RunSources(artifacts, write(tmp_path / "some", "aabbc"), held_out))
    # A random split held out the only example of a class.
    rare = write(tmp_path / "rare", "abababc")
    two_classes = write(tmp_path / "two", "ab" * 4)
    assert read_run_data(config, RunSources(artifacts, two_classes, rare))
    # A labeller finds the classes.
    with_labeller = config.model_copy(update={"labelling": LabellingSpec(provider="recorded")})
    unlabelled = write(tmp_path / "new", ["a", None, None, None])
    assert read_run_data(with_labeller, RunSources(artifacts, unlabelled, held_out))
    # The model of another run, or a pretrained one, knows the class already.
    manifest = read_run_data(config, RunSources(artifacts, held_out, held_out)).manifest
    assert read_run_data(config, RunSources(artifacts, two_classes, held_out), manifest)
