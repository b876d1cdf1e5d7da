"""Cross-validation over users."""

import numpy as np
import pytest

import fedbus
from fedbus.api.run_settings import WrongArgumentError, request_of
from fedbus.data.dataset import ExampleEntry, load_dataset
from fedbus.data.errors import PartitionError
from fedbus.data.examples import Examples
from fedbus.data.tables.schema import ClassLabel, NumberColumn, Scaling, TableSchema
from fedbus.experiments import experiment_run
from fedbus.experiments.cross_validation import _standardised_anew, make_folds
from fedbus.requests.data_defaults import users_in
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunSources
from tests.support.run_options import run_in_python


def visits(folder, patients=60, **options):
    """Prepare patients whose values show who they are, and say nothing about their label."""
    random = np.random.default_rng(0)
    lines = [",".join(["patient", *(f"v{at}" for at in range(40)), "ill"])]
    for patient in range(patients):
        rows = random.normal(size=40) + random.normal(0, 0.3, (20, 40))
        lines += [",".join([f"p{patient}", *map("{:.2f}".format, row), ("no", "yes")[patient % 2]]) for row in rows]
    (folder / "visits.csv").write_text("\n".join(lines))
    return fedbus.prepare(folder / "visits.csv", folder / "data", label="ill", **options)


@pytest.mark.parametrize(
    ("patients", "user", "folds", "problem"),
    [
        (6, None, 2, "needs the user"),
        (6, "patient", 7, r"6 users.* 2 to 6 folds.* 7"),
        (6, "patient", "many", "not many"),
        (3, "patient", "users", r"only p1.*class yes"),
    ],
)
def test_impossible_folds_are_refused(patients, user, folds, problem, tmp_path):
    sources = RunSources(users=visits(tmp_path, patients, user=user).folder / "users")
    with pytest.raises(PartitionError, match=problem):
        make_folds(PreparedRun(run_in_python().config, sources), folds, tmp_path)


def test_the_folder_of_prepared_data_stands_for_them(tmp_path):
    data = visits(tmp_path, 6, user="patient")
    expected = request_of({}, data, "model")
    assert request_of({}, str(data.folder), "model") == request_of({}, data.folder / "users", "model") == expected
    with pytest.raises(WrongArgumentError, match="does not exist"):
        request_of({}, tmp_path / "vists.csv", "model")


def test_missing_values_keep_the_value_that_the_model_knows_when_a_fold_is_scaled_anew():
    table = TableSchema(
        columns=(NumberColumn(name="dose", low=0, high=9, gap=4),), label=ClassLabel(name="ill", classes=("no", "yes"))
    )
    entries = [ExampleEntry(id=str(at), source="") for at in range(4)]
    scaling = Scaling(mean=(4,), deviation=(2,), columns=("dose",))
    doses = np.array([[0], [1], [2], [0]], np.float32)
    (part,) = _standardised_anew([Examples(doses, entries, columns=("dose",), scaling=scaling, table=table)])
    assert part.scaling.mean == (5.5,)
    assert part.values[:, 0].tolist() == pytest.approx([0, 0.3015, 1.5076, 0], abs=1e-4)


@pytest.mark.large
@pytest.mark.full
def test_labels_that_only_the_person_explains_are_guessed(tmp_path):
    data = visits(tmp_path, user="patient")
    folds = make_folds(run_in_python(data), 5, tmp_path)
    assert sorted(user for fold in folds for user in fold.held_out) == sorted(f"p{at}" for at in range(60))
    for run, held_out, _ in folds:
        training = load_dataset(run.sources.users)
        assert run.config.users == len(users_in(training.manifest) - set(held_out)) == 48
        assert np.allclose([training.examples.mean(), training.examples.std()], [0, 1], atol=1e-4)
    result = fedbus.cross_validate(data=data, rounds=5, workers=1, central=True, metric=["final", "auc"])
    assert result.table()[["auc", "central_accuracy", "central_auc"]].notna().all(axis=None)
    assert 0.35 < result.mean < 0.65
    assert result.table()["examples"].to_list() == [240] * 5


def test_each_person_is_held_out_once_and_never_shapes_the_training_of_that_fold(tmp_path, monkeypatch):
    # A model for these rows would take torch to build.
    monkeypatch.setattr(experiment_run, "check_model", lambda config, sources: None)
    random = np.random.default_rng(0)
    doses = {f"p{at}": random.normal(10 * at, 20, 4 + 2 * at).round(1) for at in range(6)}
    lines = [f"{name},{dose},{('no', 'yes')[at % 2]}" for name in doses for at, dose in enumerate(doses[name])]
    (tmp_path / "doses.csv").write_text("\n".join(["patient,dose,ill", *lines]))
    data = fedbus.prepare(tmp_path / "doses.csv", tmp_path / "data", label="ill", user="patient")
    sources = RunSources(users=data.folder / "users", partition="by-user")
    folds = make_folds(PreparedRun(run_in_python(users=6, examples_per_user=14).config, sources), 3, tmp_path)
    assert sorted(name for fold in folds for name in fold.held_out) == [*doses]
    for run, held_out, _ in folds:
        training, tested = load_dataset(run.sources.users), load_dataset(run.sources.evaluated_on)
        others = {name: values for name, values in doses.items() if name not in held_out}
        assert (users_in(training.manifest), users_in(tested.manifest)) == ({*others}, {*held_out})
        assert (run.config.users, run.config.images_per_user) == (len(others), max(map(len, others.values())))
        seen, unseen = (np.concatenate([doses[name] for name in names]) for names in (others, held_out))
        assert np.sort(tested.examples.ravel()) == pytest.approx((np.sort(unseen) - seen.mean()) / seen.std(), abs=1e-4)
