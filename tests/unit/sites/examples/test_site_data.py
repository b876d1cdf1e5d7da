"""What sites tell about their data, the schema that follows from it, and their training without code."""

from __future__ import annotations

import json
import logging
import re
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from PIL import Image
from typer.testing import CliRunner

from fedbus.agents.core.rounds.task_specs import round_spec
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.code_manifest import CodeManifest
from fedbus.artifacts.manifest import load_manifest
from fedbus.cli.datasets.artifacts import app as artifacts_app
from fedbus.cli.datasets.data import app as data_app
from fedbus.coordinator.common_schema import merged_schema
from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import Preparation
from fedbus.data.sites.split_rule import Split
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.sites.site_model import artifacts_for, dataset_fields
from fedbus.sites.examples.site_data import read_examples
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import LocalTask, SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.learners.graph_learner import GraphLearner
from tests.support.builders import ANY_REF, config, run_started

SCHEMA = Path("schema.json")


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def patients(seed: int = 0, count: int = 200) -> pd.DataFrame:
    random = np.random.default_rng(seed)
    age, chol = random.normal(55 + seed, 10, count).round(3), random.normal(220, 40, count).round(2)
    ward = random.choice(["north", "south", "east", "west"][seed:][:2], count)
    return pd.DataFrame({"age": age, "chol": chol, "ward": ward, "ill": (age > 55).astype(int)})


def site(name: str, rows: pd.DataFrame, **choices: object) -> SiteSetup:
    rows.to_csv(f"{name}.csv", index=False)
    return SiteSetup(Path(f"{name}.csv"), **choices)


def photos(name: str, *colours: str) -> SiteSetup:
    for colour in colours:
        Path(name, colour).mkdir(parents=True)
        for number in range(20):
            image = Image.new("RGB", (12 + number % 3, 12), colour)
            image.putpixel((6, 6), (number, number, number))
            image.save(f"{name}/{colour}/Zebulon-{number}.png")
    return SiteSetup(Path(name))


def agree(*sites: SiteSetup, label: str | None = "ill") -> list[str]:
    content, conflicts = merged_schema({each.data.stem: summary_of(each) for each in sites}, label)
    SCHEMA.write_bytes(content)
    return conflicts


def code_run() -> SiteRun:
    dataset = RunDataset(users=(UserShard(user="lyon", shard=None),), held_out=None, **dataset_fields(SCHEMA))
    manifest = CodeManifest(name="study", trainable=(), trainable_count=1, files={})
    return SiteRun("lyon", run_started(config()), dataset, manifest, Path(), lambda ref: Path())


def count_examples(setup: SiteSetup) -> int:
    return sum(len(part.labels) for part in read_examples(setup, code_run()))


def learner_of(
    setup: SiteSetup, artifacts: Path | None = None, **settings: object
) -> tuple[GraphLearner, np.ndarray, LocalTask]:
    import tests.support.quiet_torch  # noqa: F401

    folder = artifacts_for(SCHEMA, None, artifacts, PreparationListener())
    manifest = load_manifest(folder)
    files = {file.sha256: folder / file.path for file in manifest.files.values()}
    started = run_started(config().model_copy(update={"kind": manifest.kind}))
    run = replace(code_run(), started=started, manifest=manifest, file_of=lambda ref: files[ref.sha256])
    spec = round_spec(started, 1, ANY_REF, manifest.optimizer.learning_rate)
    spec = spec.model_copy(update={"select": "all", "batch_size": 16, "epochs": 5, "augmentations": 0, **settings})
    base = np.memmap(folder / manifest.files["trainable"].path, "<f4", "r")
    return GraphLearner(setup, run), base, LocalTask(spec, 1, lambda: None)


def loss_ratio(learner: GraphLearner, base: np.ndarray, task: LocalTask) -> float:
    before, after = (learner.evaluate(it, task).parts[0] for it in (base, base + learner.train(base, task).delta))
    return after.means["loss"] / before.means["loss"]


def test_a_site_checks_its_own_rows_and_can_follow_the_advice(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Only a stored split still scores the persons of the training.
    monkeypatch.setattr("fedbus.sites.examples.site_data.read_split", lambda _: Split(columns=("age", "chol")))
    rows = patients().assign(patient=np.arange(200) // 4)
    lyon = site("lyon", rows.drop(index=rows.index[::4]), held_out=site("test", rows[::4]).data)
    agree(lyon, site("oslo", patients(1)))
    read_examples(lyon, run := code_run())
    leak, persons = (record.message for record in caplog.records if record.levelno == logging.WARNING)
    assert re.match(r"age alone explains .* schema\.json", leak)
    assert "share their patient" in run.own_findings.read_text()
    options, command = re.search(r"with (--.*) in `fedbus data (.*)`", persons).groups()
    assert CliRunner().invoke(data_app, f"{command} {options}").exit_code == 0
    read_examples(SiteSetup(Path("prepared")), run)
    assert re.fullmatch(r"age alone explains \d+% of ill\n", run.own_findings.read_text())


def test_merged_means_and_deviations_are_those_of_the_joined_training_rows() -> None:
    tables = [patients(seed, 150 + 70 * seed) for seed in range(3)]
    for seed, rows in enumerate(tables):
        rows.loc[:: 5 + seed, "chol"] = np.nan
        rows["seen"] = pd.Timestamp("2020-01-01") + pd.to_timedelta(rows.index**2 % 997, "D")
    sites = [site(f"site{at}", rows, held_out=site("test", rows[:30]).data) for at, rows in enumerate(tables)]
    assert agree(*sites) == []
    dataset, joined = code_run().dataset, pd.concat(tables)
    joined["seen"] = (joined.seen - pd.Timestamp(dataset.table.columns[-1].first)).dt.days
    for name in ("age", "chol", "seen"):
        at = dataset.scaling.columns.index(name)
        assert (dataset.scaling.mean[at], dataset.scaling.deviation[at]) == pytest.approx(
            (joined[name].mean(), joined[name].std(ddof=0)), rel=1e-10
        )
    assert dataset.table.columns[2].categories == ("east", "north", "south", "west")
    training, held_out = read_examples(sites[0], code_run())
    assert (len(training.labels), len(held_out.labels), training.labels.sum()) == (150, 30, tables[0].ill.sum())
    assert np.count_nonzero(abs(training.examples[:, 1]) < 1e-6) == 30


def test_the_summary_describes_exactly_the_rows_that_are_not_held_out() -> None:
    sites = [site("lyon", patients()), site("oslo", patients(1, 333))]
    agree(*sites)
    values = np.concatenate([read_examples(each, code_run())[0].examples[:, :2] for each in sites])
    assert len(values) == sum(json.loads(summary_of(each))["training_examples"] for each in sites) < 533
    assert [*values.mean(axis=0), *values.std(axis=0)] == pytest.approx([0, 0, 1, 1], abs=1e-5)


def test_a_summary_has_nothing_about_single_rows() -> None:
    rows = patients().assign(hiv="positive", dose=5.0, lactate=np.nan, position=range(200))
    rows["patient"] = [f"Zebulon{at}" for at in rows.index]
    rows["case_id"] = 777_000 + rows.index % 4
    rows["remark"] = [f"Zebulon came back with a headache on day {at}" for at in rows.index]
    rows["seen"] = pd.Timestamp("2020-01-01") + pd.to_timedelta(rows.index, "D")
    rows.loc[:8, ["ward", "lactate"]] = "leprosy", 3.25
    rows.loc[0, ["age", "dose"]] = 117.125, 4321
    text = summary_of(site("secret", rows, without=("HIV",), held_out=Path("secret.csv"))).decode()
    assert not re.search(r"Zebulon|leprosy|hiv|positive|secret|117\.125|777000|2020-|18262\b", text)
    columns = {column.pop("name"): column for column in json.loads(text)["columns"]}
    assert columns["patient"] == columns["case_id"] == columns["position"] == {"type": "id"}
    assert columns["lactate"] == {"type": "number", "count": 9, "gaps": 191}
    assert columns["dose"]["sums"] == [{"summed": 190, "sum": 950, "sum_of_squares": 4750}]
    assert columns["ill"]["frequent"] == {"0": 200 - rows.ill.sum(), "1": rows.ill.sum()}


@pytest.mark.parametrize(("usual", "rare"), [("no", "yes"), (1, 0), ("north", "leprosy")])
def test_a_summary_does_not_tell_how_many_rows_have_a_rare_value(usual: object, rare: object) -> None:
    tables = (patients().assign(hiv=[rare] * count + [usual] * (200 - count)) for count in (1, 4, 9))
    (summary,) = {summary_of(site("lyon", rows, held_out=Path("lyon.csv"))) for rows in tables}
    assert json.loads(summary)["columns"][-1]["frequent"] == {str(usual): 190}


def test_counts_and_sums_leave_out_the_same_cells_if_two_values_are_equally_frequent() -> None:
    rows = patients().assign(stage=[10] * 99 + [9] * 99 + [4] * 2)
    column = json.loads(summary_of(site("lyon", rows, held_out=Path("lyon.csv"))))["columns"][-1]
    assert sum(column["frequent"].values()) == column["sums"][0]["summed"] == 190
    assert sum(int(value) * count for value, count in column["frequent"].items()) == column["sums"][0]["sum"]


def test_the_first_row_of_a_file_without_a_header_stays_at_the_site() -> None:
    path, text = Path("lyon.csv"), patients().to_csv(index=False, header=False)
    path.write_text(text)
    assert json.loads(summary_of(SiteSetup(path)))["columns"][0]["name"] == "column 1"
    path.write_text(f"61.5,refused,north,1\n{text}")
    with pytest.raises(SiteProblemError, match=r"data.*no header"):
        summary_of(SiteSetup(path))


def test_a_column_that_is_left_out_is_neither_misspelt_nor_trained_on() -> None:
    agree(lyon := site("lyon", patients()))
    with pytest.raises(SiteProblemError, match="no column 'choll'"):
        summary_of(replace(lyon, without=("choll",)))
    with pytest.raises(SiteProblemError, match="--without leaves it out"):
        read_examples(replace(lyon, without=("chol",)), code_run())


@pytest.mark.parametrize(
    ("change", "conflict", "problem"),
    [
        ({"chol": 0}, "chol is 0 in all rows of bern", None),
        ({"chol": "?"}, "chol is empty in most rows of bern", None),
        ({"chol": patients().chol / 38.7}, "may use other units", "other_unit"),
        ({"chol": patients().chol * 10}, "may use other units", "other_unit"),
        ({"age": np.arange(200) % 17}, "may use other units", None),
        ({"ward": ["N.W.", "S.W."] * 100}, "only at bern; it may use other spellings", None),
        ({"chol": None}, "chol is missing at bern", "missing_column"),
        ({"chol": patients().chol.astype(str) + " mmol/l"}, "mmol/l at bern; mg/dl at lyon", "other_unit"),
        ({"chol": ["high", "low"] * 100}, "words at bern; number at lyon", "unreadable_column"),
        ({"ill": [0, 2] * 100}, "only bern names the class '2'", "unknown_class"),
        ({"ill": [0, 1] * 97 + [2] * 6}, "bern does not name the class", None),
    ],
)
def test_conflicts_are_named_at_the_coordinator_and_at_the_site(
    change: dict, conflict: str, problem: str | None
) -> None:
    lyon = site("lyon", patients().assign(chol=patients().chol.astype(str) + " mg/dl"))
    bern = site("bern", patients().assign(**change).dropna(axis=1))
    assert conflict in "\n".join(agree(lyon, bern))
    agree(lyon)
    if problem is None:
        assert count_examples(bern) == 200
        return
    with pytest.raises(SiteProblemError) as refused:
        read_examples(bern, code_run())
    assert (refused.value.problem, refused.value.column) == (problem, "chol" if "chol" in change else "")


@pytest.mark.parametrize("label", ["ill", "chol"])
@pytest.mark.parametrize(("factor", "others", "count"), [(1000, 2, 900), (1 / 38.7, 3, 200), (1 / 38.7, 1, 100)])
def test_a_site_with_another_unit_stays_out_of_the_scaling_and_must_convert(factor, others, count, label) -> None:
    usual, rows = [site(f"site{at}", patients(at % 2)) for at in range(others)], patients(0, count)
    bern = site("bern", rows.assign(chol=rows.chol * factor))
    (conflict,) = agree(bern, *usual, label=label)
    assert conflict.endswith(", bern must convert it")
    table = code_run().dataset.table
    (chol,) = (it for it in (*table.columns, table.label) if it.name == "chol")
    assert (chol.low, chol.high) == pytest.approx((140, 300), abs=20)
    with pytest.raises(SiteProblemError) as refused:
        read_examples(bern, code_run())
    assert (refused.value.problem, refused.value.column) == ("other_unit", "chol")
    assert count_examples(usual[0]) == 200
    assert count_examples(site("bern", rows)) == count


def test_held_out_rows_in_another_unit_are_refused_until_the_schema_allows_them() -> None:
    agree(lyon := site("lyon", patients()))
    lyon = replace(lyon, held_out=site("test", patients().assign(chol=patients().chol / 38.7)).data)
    with pytest.raises(SiteProblemError, match=r"chol.*mean 5\.\d+ here"):
        read_examples(lyon, code_run())
    edited = json.loads(SCHEMA.read_text())
    edited["columns"][1]["low"] = 0
    SCHEMA.write_text(json.dumps(edited))
    assert len(read_examples(lyon, code_run())[1].labels) == 200


def test_a_syntax_error_in_an_edited_schema_is_named_with_its_line() -> None:
    SCHEMA.write_text('{\n"version": 1,\n"columns": [],}\n')
    with pytest.raises(PreparationError, match="trailing comma at line 3"):
        code_run()


def test_a_value_that_most_rows_have_at_all_sites_is_no_conflict() -> None:
    lyon = site("lyon", patients().assign(transfusions=[0] * 170 + [2, 3] * 15, implants=[0] * 197 + [4] * 3))
    assert agree(lyon, site("bern", patients().assign(transfusions=0, implants=0))) == []


def test_a_site_that_lacks_a_class_of_the_others_is_named() -> None:
    (conflict,) = agree(site("lyon", patients()), site("oslo", patients()), site("bern", patients().assign(ill=0)))
    assert conflict.startswith("bern has few or no examples of the class '1'")


def test_a_site_keeps_the_grey_range_of_its_deep_images_for_its_export() -> None:
    for name, value in (("dark", 900), ("light", 4000)):
        Path("lyon", name).mkdir(parents=True)
        for number in range(20):
            Image.fromarray(np.full((12, 12), value + number, np.uint16)).save(f"lyon/{name}/{number}.png")
    setup = SiteSetup(Path("lyon"))
    agree(setup, label=None)
    read_examples(setup, code_run())
    assert json.loads(code_run().own_grey_range.read_bytes()) == {"black": 0, "white": 4095}


def test_notations_and_spellings_of_sites_give_the_same_examples(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    rows = patients().assign(smokes=["yes", "no"] * 100)
    other = rows.assign(smokes=["ja", "nein"] * 100, ward=rows.ward.str.upper(), Größe=1).rename(columns=str.title)
    other.to_csv("bern.csv", sep=";", decimal=",", encoding="cp1252", index=False)
    sites = site("lyon", rows), SiteSetup(Path("bern.csv"), without=("Größe",))
    assert agree(*sites) == []
    np.testing.assert_array_equal(*(read_examples(each, code_run())[0].examples for each in sites))
    assert "CP1252" in caplog.text
    assert "--encoding" not in caplog.text


def test_summaries_are_not_trusted() -> None:
    good = summary_of(site("lyon", patients()))
    huge = re.sub(rb'"sum":[\d.]+', b'"sum":1e300', good)
    summaries = {"lyon": good, "a": b"[" * 9999, "b": huge, "c": good.replace(b"chol", rb"\u001b[2J")}
    checks: list[str] = []
    _, conflicts = merged_schema(summaries, "ill", check=checks.append)
    assert sum("is invalid" in check for check in checks) == 2
    text = " ".join([*checks, *conflicts])
    assert "[2J is missing at lyon" in text
    assert text.isprintable()
    with pytest.raises(PreparationError, match="they have age, chol"):
        merged_schema({"lyon": good}, "sick")


def test_an_edited_schema_keeps_the_common_scaling() -> None:
    agree(lyon := site("lyon", patients()), site("oslo", patients(2)))
    before, schema = read_examples(lyon, code_run())[0].examples, json.loads(SCHEMA.read_text())
    SCHEMA.write_text(json.dumps(schema | {"columns": schema["columns"][1:]}), encoding="utf-8-sig")
    np.testing.assert_array_equal(read_examples(lyon, code_run())[0].examples, before[:, 1:])
    schema["columns"][0]["name"] = "Age"
    SCHEMA.write_text(json.dumps(schema))
    np.testing.assert_allclose(read_examples(lyon, code_run())[0].examples, before, atol=1e-6)
    with pytest.raises(DataMismatchError, match="the model takes images"):
        artifacts_for(SCHEMA, None, DEFAULT_ARTIFACTS, PreparationListener())


def test_a_suggested_model_is_reused_only_for_the_same_schema_and_use(monkeypatch: pytest.MonkeyPatch) -> None:
    built = []

    def build(like: Path, folder: Path, **options: object) -> None:
        built.append(shutil.copytree(DEFAULT_ARTIFACTS, folder, ignore=shutil.ignore_patterns("base")))

    def folder_for(content: object, *, for_code: bool = False) -> Path:
        SCHEMA.write_text(json.dumps(content))
        return artifacts_for(SCHEMA, None, None, PreparationListener(), for_code=for_code)

    monkeypatch.setattr("fedbus.preparing.sites.site_model.build_suggested", build)
    agree(site("lyon", patients()))
    schema = json.loads(SCHEMA.read_text())
    wider = schema["scaling"] | {"deviation": [2 * value for value in schema["scaling"]["deviation"]]}
    changes = [{}, {"scaling": wider}, {"columns": schema["columns"][1:]}]
    folders = [*(folder_for(schema | change) for change in changes), folder_for(schema, for_code=True)]
    assert folder_for(schema) == folders[0]
    assert built == folders


def test_a_prepared_table_needs_the_schema_of_the_run() -> None:
    agree(lyon := site("lyon", patients()))
    prepare_data(Preparation(lyon.data, Path("alike"), like=SCHEMA, held_out=0.1))
    prepare_data(Preparation(lyon.data, Path("own"), label="ill"))
    assert [len(part.labels) for part in read_examples(SiteSetup(Path("alike")), code_run())] == [180, 20]
    with pytest.raises(SiteProblemError, match=r"not prepared.*schema"):
        read_examples(SiteSetup(Path("own")), code_run())


def test_arrays_and_running_texts_become_examples() -> None:
    np.savez("lyon.npz", x=patients()[["age", "chol"]].to_numpy(), y=patients().ill.to_numpy())
    agree(lyon := SiteSetup(Path("lyon.npz")), label=None)
    assert read_examples(lyon, code_run())[0].examples.std(axis=0) == pytest.approx([1, 1], abs=1e-5)
    Path("oslo.txt").write_text("Once upon a time there was a fjord. " * 100)
    agree(oslo := SiteSetup(Path("oslo.txt")), label=None)
    assert read_examples(oslo, code_run())[0].examples.shape == (352, 64)


@pytest.mark.large
@pytest.mark.full
def test_a_site_with_200000_rows_trains_an_own_model_on_all_that_it_does_not_hold_out() -> None:
    agree(lyon := site("lyon", patients(count=200_000)))
    Path("own.py").write_text(
        "import fedbus, torch\ndef model(): return fedbus.Model(torch.nn.Linear(5, 2), fedbus.Vectors(5))"
    )
    built = CliRunner().invoke(artifacts_app, "build --data schema.json --model own.py:model --train full -o own")
    assert built.exit_code == 0, built.output
    learner, base, task = learner_of(lyon, Path("own"), batch_size=256, epochs=1, has_control=True)
    first = learner.train(base, task)
    assert (first.examples, sum(learner.sizes)) == (learner.sizes[0], 200_000)
    assert learner.sizes[1] == pytest.approx(40_000, abs=600)
    assert loss_ratio(learner, base, task) < 0.5
    np.testing.assert_array_equal(learner.train(base, task).delta, first.delta)
    assert not np.allclose(learner.train(base, replace(task, state=first.state)).delta, first.delta)
    assert learner.train(base, replace(task, spec=task.spec.model_copy(update={"select": "mismatched"}))).delta.any()


@pytest.mark.large
def test_photos_work_when_a_site_lacks_a_class() -> None:
    lyon, oslo = photos("lyon", "blue", "green", "red"), photos("oslo", "green", "red")
    oslo = SiteSetup(Path(shutil.make_archive("oslo", "zip", oslo.data)))
    assert b"Zebulon" not in summary_of(lyon)
    assert agree(lyon, oslo, label=None) == ["only lyon names the class 'blue'"]
    training, _ = read_examples(oslo, code_run())
    assert training.examples.shape[1:] == (12, 12, 3)
    np.testing.assert_array_equal(training.labels, 2 - training.examples[:, 0, 0].argmax(axis=1))
    assert loss_ratio(*learner_of(oslo)) < 0.2
    with pytest.raises(SiteProblemError, match="has the class 'pink'"):
        read_examples(photos("bern", "pink", "red"), code_run())


@pytest.mark.large
def test_texts_are_classified() -> None:
    moods = ["glad", "sad"] * 50
    texts = [f"Zebulon was very {mood} about visit number {at}" for at, mood in enumerate(moods)]
    agree(lyon := site("lyon", pd.DataFrame({"review": texts, "mood": moods})), label="mood")
    assert b"Zebulon" not in summary_of(lyon)
    assert loss_ratio(*learner_of(lyon)) < 0.2


@pytest.mark.large
def test_a_regression_target_is_estimated_and_keeps_its_rare_large_values() -> None:
    rows = patients().assign(cost=lambda rows: np.exp(rows.age / 10))
    agree(lyon := site("lyon", rows), label="cost")
    learner, base, task = learner_of(lyon)
    labels = np.array(code_run().dataset.classes, float)[np.concatenate([part.labels for part in learner.examples])]
    np.testing.assert_allclose(np.sort(labels), np.sort(rows.cost), rtol=0.004, atol=0.005 * rows.cost.std())
    assert loss_ratio(learner, base, task) < 0.5
