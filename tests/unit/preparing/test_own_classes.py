"""A folder of photos and a list of names give a model for these classes."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest
from PIL import Image

import fedbus
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.artifacts.engines.step import StepEngine
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.dataset import MANIFEST_NAME, Dataset, write_manifest
from fedbus.data.errors import ClassNamesError
from fedbus.data.image_format import Resizing
from fedbus.data.preparing.folder_layout import Roles, roles_for_classes
from fedbus.data.preparing.options import Preparation, SourceOptions
from fedbus.data.preparing.sources import read_sources
from fedbus.demo.folder import demo_folder
from fedbus.experiments.comparisons.sides import both_sides
from fedbus.labels.label_list import LabelList
from fedbus.preparing.labels.photo_labels import note_crop
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.models.pretrained import build_pretrained
from fedbus.preparing.own_classes import checked_for_labeller, with_teacher_and_student
from fedbus.preparing.preparer import RunPreparer
from fedbus.preparing.raw_sources import prepare_raw
from fedbus.requests.data_defaults import partition_of_all
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.request import RunRequest
from tests.conftest import BuiltOnce
from tests.unit.agents.labeller.label_server import LabelServer, label_server

STONE = 128
COLOURS = {"apple": (250, 0), "leek": (1, 250), "stone": (STONE, STONE)}
"""Red and green. The label server answers by the red."""
OPENAI: Any = {"provider": "openai"}


def write_photos(folder: Path, thing: str, blues: range) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for blue in blues:
        Image.new("RGB", (8, 8), (*COLOURS[thing], blue)).save(folder / f"{thing}{blue}.png")


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Write unsorted photos for the users, nested ones for the test, and classes of which no photo shows the first."""
    folder = tmp_path_factory.mktemp("shop")
    for thing in COLOURS:
        write_photos(folder / "photos/train", thing, range(0, 24, 6))
    for thing, path in {"apple": "Fruit/Apple/Pink-Lady", "leek": "Greens/Leek", "stone": "Other/Stone/Flint"}.items():
        write_photos(folder / "photos/test" / path, thing, range(3, 15, 6))
    (folder / "classes.csv").write_text("name,description\nonion,\nleek,long and green\napple,\n")
    (folder / "twice.txt").write_text("leek\napple\nleek\n")
    (folder / "column.csv").write_text("Name\napple\nleek\n")
    with ZipFile(folder / "table.zip", "w") as archive:
        archive.write(folder / "classes.csv", "table.csv")
    return folder


@pytest.fixture
def server(shop: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LabelServer]:
    """Serve labels, and provide a tiny pretrained model, which all tests build only once."""
    from tests.unit.agents.labeller.test_model_provider import saved

    if not (shop / "vit").exists():
        saved(shop / "vit", num_hidden_layers=1)
    monkeypatch.setenv("XDG_CACHE_HOME", str(shop / "cache"))
    monkeypatch.setenv("FEDBUS_LABELLER_CACHE", str(tmp_path / "labels.sqlite"))
    with label_server("apple", "leek") as running:
        running.wrong[STONE] = "unknown"
        monkeypatch.setenv("OPENAI_BASE_URL", running.url)
        monkeypatch.setenv("OPENAI_API_KEY", "key")
        yield running


def request(shop: Path, sources: dict[str, Any], **settings: Any) -> RunRequest:
    sources = {"data": "photos", "model": "vit", "classes": "classes.csv"} | sources
    return RunRequest.from_settings({"labelling": OPENAI, "sources": sources, **settings}, shop)


@pytest.fixture
def as_if_many(monkeypatch: pytest.MonkeyPatch) -> None:
    """Treat a few photos as a run treats 20,000, which it must never read all at once."""
    monkeypatch.setattr("fedbus.data.dataset.PART_BYTES", 1)
    monkeypatch.setattr("fedbus.bus.process.large_files.IN_MEMORY_BYTES", 1)
    monkeypatch.setattr("fedbus.agents.labeller.label_images.GROUP_BYTES", 1)
    monkeypatch.setattr(Dataset, "examples", property(lambda dataset: pytest.fail(f"{dataset.directory} was read")))


@pytest.mark.large
@pytest.mark.usefixtures("as_if_many")
def test_described_classes_are_learned_in_one_round(shop: Path, server: LabelServer) -> None:
    # Four of the users have only a stone, and so no label.
    run = fedbus.simulate(
        data=shop / "photos",
        model=shop / "vit",
        classes=shop / "classes.csv",
        labelling=OPENAI,
        users=12,
        workers=1,
        updates=True,
    )
    assert max(run.view.evaluations) == 1
    assert run.view.evaluations[1].updated.accuracy == 1
    assert len(server.asked) == 12 + 4
    assert all("long and green" in json.dumps(sent) for sent in server.requests)
    assert run.replay().differences == []
    assert any("onion" in warning for warning in run.report().warnings)


@pytest.fixture
def siglip(built_once: BuiltOnce, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the folder of a tiny SigLIP with a tokenizer, and empty all caches."""
    from tokenizers import Tokenizer, models, pre_tokenizers

    from tests.support.small_encoders import small_encoder

    folder = shutil.copytree(small_encoder(built_once, "siglip")[0], tmp_path / "siglip")
    tokenizer = Tokenizer(models.WordLevel({"<pad>": 0, "?": 1, "apple": 2, "leek": 3}, unk_token="?"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.save(str(folder / "tokenizer.json"))
    (folder / "tokenizer_config.json").write_text('{"pad_token": "<pad>"}')
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("FEDBUS_LABELLER_CACHE", str(tmp_path / "labels.sqlite"))
    monkeypatch.setenv("FEDBUS_LABELLER_MIN_PROBABILITY", "0")
    return folder


@pytest.mark.large
@pytest.mark.usefixtures("as_if_many")
def test_teacher_and_student_build_one_encoder_and_pass_each_photo_once(
    shop: Path, siglip: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    classes = ("apple", "leek")
    # A build checks its result with passes of its own.
    build_pretrained(str(siglip), classes)
    passes: list[int] = []
    features = StepEngine.features

    def counted(engine: StepEngine, inputs: Any) -> Any:
        passes.append(len(inputs))
        return features(engine, inputs)

    monkeypatch.setattr(StepEngine, "features", counted)
    labelling: Any = {"provider": f"model:{siglip}"}
    run = fedbus.simulate(data=shop / "photos", model=siglip, classes=classes, labelling=labelling, workers=1)
    assert run.view.evaluations[1].updated.accuracy is not None
    assert sum(passes) == 12 + 4
    assert len({file.stat().st_ino for file in tmp_path.glob("cache/fedbus/models/*/prefix.onnx")}) == 1


@pytest.mark.large
@pytest.mark.usefixtures("server")
def test_a_new_head_is_no_rival_with_gradient_steps_either(shop: Path) -> None:
    sources: dict[str, Any] = {"data": shop / "photos", "model": shop / "vit", "classes": shop / "classes.csv"}
    report = fedbus.simulate(**sources, labelling=OPENAI, strategy="fedavg", rounds=1, workers=1).report()
    assert report.untrained_base
    assert report.baseline is None
    assert report.result is not None
    assert report.result.base is None


@pytest.mark.large
@pytest.mark.parametrize("masked", [False, True])
def test_a_few_true_labels_outweigh_a_labeller_that_swaps_the_classes(
    shop: Path, server: LabelServer, tmp_path: Path, masked: bool
) -> None:
    server.classes = ("leek", "apple")
    for thing in ("apple", "leek"):
        write_photos(tmp_path / "photos/train/unsorted", thing, range(0, 60, 6))
        write_photos(tmp_path / "photos/train" / thing.title(), thing, range(2, 26, 6))
        write_photos(tmp_path / "photos/test" / thing, thing, range(4, 28, 6))
    # The first 24 of the 28 photos would leave out true labels.
    run = fedbus.simulate(
        data=tmp_path / "photos",
        model=shop / "vit",
        classes=shop / "classes.csv",
        labelling=OPENAI,
        users=6,
        examples_per_user=4,
        masked=masked,
        workers=1,
        updates=True,
    )
    labelled = [event.data for event in run.events() if isinstance(event.data, ImagesLabelled)]
    assert sum(event.by_person for event in labelled) == 8
    assert run.report().labels.labeller_weight == 0.01
    assert LabelList.of_folder("photos").path.read_text("utf-8-sig").count(",folder,") == 8
    assert run.view.started.labeller_score.accuracy == 0
    assert run.view.evaluations[1].updated.accuracy == 1
    assert run.replay().differences == []


@pytest.mark.large
@pytest.mark.usefixtures("server")
def test_the_start_says_that_a_labeller_sees_only_the_crop_of_a_prepared_dataset(shop: Path, tmp_path: Path) -> None:
    notes: list[str] = []
    run = RunPreparer(PreparationListener(notes.append), tmp_path / "out").prepare(request(shop, {}))
    assert not any("only the centre" in note for note in notes)
    cropped = manifest_in(run.files.users).model_copy(update={"resizing": Resizing(shortest_edge=40)})
    write_manifest(run.files.users / MANIFEST_NAME, cropped)
    note_crop(run, notes.append)
    assert "only the centre of each photo" in notes[-1]


@pytest.mark.large
@pytest.mark.usefixtures("server")
def test_class_folders_give_true_labels_even_if_no_photo_is_loose(shop: Path, tmp_path: Path) -> None:
    for thing in ("apple", "leek"):
        write_photos(tmp_path / "photos" / thing, thing, range(0, 60, 6))
    preparer = RunPreparer(PreparationListener(), tmp_path / "out")
    files = preparer.prepare(request(shop, {"data": tmp_path / "photos"})).files
    assert len(files.true_labels) == len(manifest_in(files.users).entries) == 16


@pytest.mark.large
@pytest.mark.usefixtures("server")
@pytest.mark.parametrize(
    ("settings", "strategy"),
    [
        ({}, "class-sums"),
        ({"rounds": 1}, "class-sums"),
        ({"masked": True}, "class-sums"),
        ({"strategy": "median"}, "median"),
        ({"rounds": 2}, "class-sums"),
        ({"training": {"epochs": 2}}, "fedavg"),
        ({"clip_to_median": 1}, "fedavg"),
        ({"protection": {"epsilon": 8}}, "fedavg"),
    ],
)
def test_class_sums_give_way_to_chosen_settings(
    shop: Path, tmp_path: Path, settings: dict[str, Any], strategy: str
) -> None:
    notes: list[str] = []
    config = RunPreparer(PreparationListener(notes.append), tmp_path).prepare(request(shop, {}, **settings)).config
    assert (config.strategy, config.users, config.images_per_user) == (strategy, 10, 2)
    assert any(f"`strategy={strategy}`" in note for note in notes) == ("strategy" not in settings)


@pytest.mark.large
@pytest.mark.usefixtures("server")
def test_a_compared_run_file_finds_the_model_and_the_classes_of_the_options(shop: Path, tmp_path: Path) -> None:
    (tmp_path / "trained.toml").write_text("[training]\nepochs = 2")
    options = request(shop, {}).draft.as_tables()
    sides = both_sides(("class-sums", str(tmp_path / "trained.toml")), [0], folder=shop, options=options)
    assert [side.runs[0].config.strategy for side in sides] == ["class-sums", "fedavg"]


@pytest.mark.large
def test_the_classes_of_a_model_settle_an_unclear_layout(shop: Path, server: LabelServer, tmp_path: Path) -> None:
    server.classes = ("cat", "bee")
    for thing, path in {"apple": "Pets/Cat/Siamese", "leek": "Insects/Bee/Queen"}.items():
        write_photos(tmp_path / path, thing, range(5))
    settings = {"labelling": OPENAI, "sources": {"data": tmp_path, "model": "vit"}}
    run = RunPreparer(data_folder=shop / "out").prepare(RunRequest.from_settings(settings, shop))
    assert {photo.label for photo in manifest_in(run.files.evaluated_on).entries} == {"cat", "bee"}
    assert run.config.strategy == "fedavg"


@pytest.mark.parametrize(
    ("sources", "settings", "problem"),
    [
        ({}, {"labelling": {"provider": "truth"}}, "needs a labeller"),
        ({"data": None}, {}, "add `sources.data=FOLDER`"),
        ({"data": DEFAULT_USERS_DATA}, {}, "prepared dataset"),
        ({"held_out": DEFAULT_USERS_DATA}, {}, "`sources.held_out=FOLDER`"),
        ({"data": "classes.csv"}, {}, "a table"),
        ({"data": "table.zip"}, {}, "a table"),
        ({"artifacts": "perceptron"}, {}, "has its classes already"),
        ({"classes": "clases.txt"}, {}, "does not exist"),
        ({"classes": "twice.txt"}, {}, "listed 2 times"),
        ({"classes": "column.csv"}, {}, "heading"),
    ],
)
def test_a_wrong_combination_is_refused_before_any_work(
    shop: Path, sources: dict[str, Any], settings: dict[str, Any], problem: str
) -> None:
    with pytest.raises(fedbus.FedbusError, match=problem):
        RunPreparer(PreparationListener(pytest.fail)).prepare(request(shop, sources, **settings))


@pytest.mark.parametrize(
    ("model", "labelling", "expected"),
    [
        (None, {}, (SIGLIP, "model", SIGLIP)),
        ("small", {}, ("small", "model", SIGLIP)),
        (None, OPENAI, (SIGLIP, "openai", None)),
    ],
)
def test_siglip_is_the_default_of_teacher_and_student(
    shop: Path, model: str | None, labelling: dict[str, str], expected: tuple[str | None, ...]
) -> None:
    draft = with_teacher_and_student(request(shop, {"model": model}, labelling=labelling)).draft
    assert (draft.get(fields.MODEL), draft.get(fields.LABELLER), draft.get(fields.LABEL_MODEL)) == expected


@pytest.mark.parametrize(
    ("total", "chosen"),
    [*((total, {}) for total in (1, 7, 39, 211, 419, 1_777)), (57, {"users": 8}), (57, {"examples": 8})],
)
def test_all_photos_are_used(total: int, chosen: dict[str, int]) -> None:
    sample = manifest_in(DEFAULT_USERS_DATA)
    users, examples, _ = partition_of_all(sample.model_copy(update={"entries": sample.entries[:total]}), **chosen)
    assert users * (examples - 1) < total <= users * examples


def test_the_innermost_folder_with_a_known_name_is_the_class() -> None:
    expected = {
        ("train",): Roles(),
        ("train", "user1", "Holiday"): Roles(user="user1"),
        ("train", "user2", "train"): Roles("train", "user2"),
        ("test", "Road", "Car", "Red"): Roles("car"),
        ("test", "Car", "Sports-Car"): Roles("sports car"),
    }
    files = [Path(*folder, "1.jpg") for folder in expected]
    assert roles_for_classes(files, ("car", "sports car", "train")) == expected


def test_unsorted_test_photos_are_held_out_beside_sorted_ones_for_training(tmp_path: Path) -> None:
    write_photos(tmp_path / "train/apple", "apple", range(3))
    write_photos(tmp_path / "test", "leek", range(2))
    _, held_out = read_sources(tmp_path, None, SourceOptions(known_classes=("apple", "leek")), note=print)
    assert isinstance(held_out, list)
    assert len(held_out) == 2


def test_a_demo_does_not_continue_after_its_classes_were_edited(tmp_path: Path) -> None:
    classes = tmp_path / "classes.csv"
    continued = []
    for rows in ("a,x\nb,y", "a,x\n\nb,y\n", "a,x\nb,z", "b,z\na,x"):
        classes.write_text(f"name,description\n{rows}")
        with suppress(KeyboardInterrupt), demo_folder(tmp_path, {"sources": {"classes": [str(classes)]}}) as demo:
            continued.append(demo.continues)
            raise KeyboardInterrupt
    assert continued == [False, True, False, False]


@pytest.mark.large
def test_sorted_test_photos_are_held_out_beside_albums_with_the_classes_of_the_model(tmp_path: Path) -> None:
    from tests.unit.agents.labeller.test_model_provider import saved

    model = saved(tmp_path / "vit", num_hidden_layers=1)
    classes = json.loads((model / "config.json").read_text())["id2label"].values()
    for thing, album, name in zip(COLOURS, ("monday", "friday"), classes, strict=False):
        write_photos(tmp_path / "photos/train" / album, thing, range(0, 24, 6))
        write_photos(tmp_path / "photos/test" / name, thing, range(3, 21, 6))
    preparation = Preparation(tmp_path / "photos", tmp_path / "data")
    data, _ = prepare_raw(preparation, str(model), PreparationListener(), has_labels=False)
    assert [len(manifest.entries) for manifest in data.manifests] == [8, 6]


def test_descriptions_after_colons_are_not_taken_for_names() -> None:
    with pytest.raises(ClassNamesError, match="its description"):
        checked_for_labeller(DescribedClasses(("glass: a bottle or jar", "metal - a can")))
    varieties = DescribedClasses(("apple: Pink Lady", "apple: Royal Gala"))
    assert checked_for_labeller(varieties) == varieties
