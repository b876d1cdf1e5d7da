"""What a tab refuses, what it tells its owner, and what it imports."""

from __future__ import annotations

import io
import json
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.sites.photos.sketches import SKETCH_SIZE
from fedbus.sites.tab import photos
from tests.support.photo_sites import CLASSES
from tests.support.tab_calls import RefusedError, Tab, TaughtRun

MOST_MODULES = 185
"""Each module of fedbus delays the start of a tab by some milliseconds."""


def id_of(number: int) -> str:
    return f"{number:016x}"


def choose(tab: Tab, run: TaughtRun, paths: Sequence[str]) -> Any:
    """Add a photo for each path, and list them. The teacher gives photo ``n`` the class ``n % 3``."""
    numbers = np.arange(len(paths))
    features = run.teacher.captions[numbers % 3] + np.random.default_rng(0).normal(
        0, 0.02, (len(paths), tab.study["width"])
    )
    sketches = np.random.default_rng(1).integers(0, 256, (len(paths), SKETCH_SIZE), np.uint8)
    ids = [*map(id_of, numbers)]
    guesses = tab.add(ids, features.astype(np.float32), sketches)
    assert [guess["label"] for guess in guesses] == [CLASSES[number % 3] for number in numbers]
    return tab.arrange([*zip(paths, ids, strict=True)])


def with_config(run: TaughtRun, **changes: Any) -> TaughtRun:
    config = run.started.config.model_copy(update=changes)
    return replace(run, started=run.started.model_copy(update={"config": config}))


def test_a_run_that_a_tab_cannot_do_is_refused_in_plain_sentences(run: TaughtRun) -> None:
    with_labels = run.started.config.labelling.model_copy(update={"provider": "truth"})
    long_captions = replace(run.teacher, captions=2 * run.teacher.captions)
    other_classes = replace(run.teacher, classes=("red", "lime", "green"))
    for changed, refusal in (
        (with_config(run, labelling=with_labels), "unfit_data: This run needs .* unlabelled photos. Ask the"),
        (with_config(run, sites=("bern",)), "other_run: This run does not include your site. Tell the coordinator."),
        (replace(run, dataset=run.dataset.model_copy(update={"teacher": None})), "failed: The run has no teacher."),
        (replace(run, teacher=long_captions), "failed: A caption of the teacher does not have length 1."),
        (replace(run, teacher=other_classes), "failed: The teacher's classes differ"),
        (replace(run, manifest=run.dataset), "failed: This page cannot read the run"),
    ):
        with pytest.raises(RefusedError, match=refusal):
            Tab(changed)


def test_an_approval_does_not_cover_other_settings(run: TaughtRun) -> None:
    study = Tab(run).study
    assert (study["most_tasks"], study["most_models"], study["min_count"]) == (9, 10, 10)
    assert Tab(run).study["digest"] == study["digest"] != Tab(with_config(run, rounds=10)).study["digest"]


def test_a_task_has_to_follow_from_the_run(run: TaughtRun) -> None:
    def admit(number: int, tab: Tab = Tab(run), **changes: Any) -> str:  # noqa: B008
        spec = run.spec(number).model_copy(update=changes).model_dump_json().encode()
        return str(
            tab.call("admit", {"round": number, "seed": 1, "has_state": False, "helpers": []}, spec)[0]["digest"]
        )

    assert admit(1) == admit(1) != admit(2)
    with pytest.raises(RefusedError, match="unapproved: The coordinator asks for round 10"):
        admit(10)
    with pytest.raises(RefusedError, match=r"unapproved: .* differs from the study in: epochs"):
        admit(1, epochs=77)
    with pytest.raises(RefusedError, match="does not ask for the sums"):
        admit(1, sums=5)


def test_the_outlook_has_the_numbers_of_the_sums_and_fixes_no_group(run: TaughtRun) -> None:
    tab = Tab(run)
    # A phone gives all photos the same name.
    assert choose(tab, run, ["image.jpg"] * 25)["training"] == 25
    outlook = tab.outlook()
    assert "over 25 photos" in outlook["leaves"][0]
    assert "in 2 groups of at least 10" in outlook["leaves"][0]
    assert outlook["limits"][0].startswith("This is not anonymity.")
    assert outlook["notes"] == ["With fewer than 5 labels, your photos count only a little in the shared model."]
    assert json.loads(tab.scores(run.model())["message"])["event"]["problem"] == "few_photos"
    assert tab.sums()[0] == 25


def test_new_photos_wait_for_a_group_and_for_its_record(run: TaughtRun) -> None:
    tab = Tab(run)
    choose(tab, run, ["image.jpg"] * 20)
    _, first = tab.sums()
    groups = tab.groups
    choose(tab, run, ["image.jpg"] * 29)
    assert np.array_equal(tab.sums()[1], first)
    assert tab.groups == groups
    assert "Not included yet: 9 photos. A new group needs 10 different photos." in tab.outlook()["notes"]
    choose(tab, run, ["image.jpg"] * 30)
    scored = tab.scores(run.model())
    assert json.loads(scored["message"])["event"]["side_by_side"]["photos"] == 20
    assert scored["counts"]["photos"] == tab.sums()[0] == 30


@pytest.mark.parametrize("count", [0, 9])
def test_with_too_few_photos_a_tab_labels_and_scores_but_has_no_sums(run: TaughtRun, count: int) -> None:
    tab = Tab(run)
    assert not choose(tab, run, ["image.jpg"] * count)["has_enough"]
    assert len(tab.review()["advice"]["order"]) == count
    assert tab.outlook()["notes"][0].startswith("Nothing can be sent yet")
    assert tab.scores(run.model())["lines"]
    with pytest.raises(RefusedError, match=r"few_photos: Your photos fill no group of 10\. Add more photos\."):
        tab.sums()


def test_a_damaged_or_later_record_of_groups_stops_the_sums(run: TaughtRun) -> None:
    tab = Tab(run)
    choose(tab, run, ["image.jpg"] * 20)
    tab.sums()
    np.savez(later := io.BytesIO(), format=2)
    for record, refusal in ((tab.groups[:-30], "is damaged"), (later.getvalue(), "format")):
        tab.groups = record
        with pytest.raises(RefusedError, match=refusal):
            tab.sums()


def test_chosen_folders_are_classes_and_a_misspelt_one_is_noted(run: TaughtRun) -> None:
    tab = Tab(run)
    assert choose(tab, run, ["holiday/1.jpg", "holiday/2.jpg"])["notes"] == []
    assert choose(tab, run, ["red/1.jpg", "red/2.jpg"])["labelled"] == 2
    listed = choose(tab, run, ["red/1.jpg", "Lime/1.jpg", "bluee/1.jpg"])
    assert listed["labelled"] == 2
    assert "Did you mean 'blue' for 'bluee'?" in listed["notes"][1]
    renamed = tab.arrange([("bluee/1.jpg", id_of(2)), ("blue/1.jpg", id_of(2))])
    assert renamed["notes"] == ["Copies of other photos count once: 1 (bluee/1.jpg)."]


def test_a_chosen_folder_keeps_its_test_photos_when_another_is_added(run: TaughtRun) -> None:
    paths = ["shop/test/red/1.jpg", "shop/2.jpg", "photos/3.jpg"]
    assert [side["is_held_out"] for side in choose(Tab(run), run, paths)["sides"]] == [True, False, False]


def test_the_number_of_photos_is_limited(run: TaughtRun, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(photos, "MAX_TAB_PHOTOS", 3)
    tab = Tab(run)
    for _ in range(2):
        choose(tab, run, ["image.jpg"] * 3)
    with pytest.raises(RefusedError, match="too_large: A browser takes up to 3 photos"):
        choose(tab, run, ["image.jpg"] * 4)


def test_predictions_have_probabilities(run: TaughtRun) -> None:
    tab = Tab(run)
    features = 1_000 * run.teacher.captions[[2, 0]]
    _, (classes, probabilities) = tab.call("predict", {}, run.model(), features.tobytes())
    assert np.frombuffer(classes, "<i4").tolist() == [2, 0]
    assert np.allclose(np.frombuffer(probabilities, "<f4"), [0, 0, 1, 1, 0, 0])
    with pytest.raises(RefusedError, match="does not have the size of its head"):
        tab.call("predict", {}, run.model()[4:], features.tobytes())


def test_no_text_for_a_tab_names_an_option(run: TaughtRun) -> None:
    masked = with_config(run, sites=("lyon", "bern", "graz"), users=3, protection=ProtectionSpec(min_users=3, noise=0))
    tab = Tab(masked)
    choose(tab, run, [f"{CLASSES[number % 3]}/{number}.jpg" for number in range(60)])
    # The own model beats this one, which makes a Python site suggest a command.
    lines = tab.scores(bytes(len(run.model())))["lines"]
    assert any(line.startswith("A model of your photos alone fits") for line in lines)
    assert "at least 3 owners" in tab.outlook()["limits"][1]
    assert "--" not in json.dumps([tab.study, tab.outlook(), lines])


@pytest.mark.parametrize(("count", "way_on"), [(20, "try new photos"), (110, "“Test photos”")])
def test_scores_without_test_labels_use_the_words_of_the_page(run: TaughtRun, count: int, way_on: str) -> None:
    tab = Tab(run)
    choose(tab, run, [f"{number}.jpg" for number in range(count)])
    text = " ".join(tab.scores(run.model())["lines"])
    assert "not its accuracy" in text
    assert way_on in text
    assert [word for word in ("teacher", "site", "own model", "test/") if word in text] == []


def test_folders_for_only_some_classes_give_a_warning(run: TaughtRun) -> None:
    paths = [f"{CLASSES[number % 3] if number % 3 < 2 else 'misc'}/{number}.jpg" for number in range(30)]
    assert choose(Tab(run), run, paths)["notes"][0].startswith(f"Your folders label no photo as: {CLASSES[2]}.")


_IMPORTS = """
import json, sys, numpy, pydantic, annotated_types
pydantic.create_model("First", field=int)
before = set(sys.modules)
sys.platform = "emscripten"
import fedbus.sites.tab.calls
from fedbus.agents.core.schemas.run_kinds import learnings
learnings()
print(json.dumps(sorted(set(sys.modules) - before)))
"""


def test_a_tab_imports_few_modules_and_only_what_a_browser_has() -> None:
    modules = json.loads(subprocess.check_output([sys.executable, "-c", _IMPORTS]))
    packages = {module.partition(".")[0] for module in modules}
    assert packages - sys.stdlib_module_names <= {"fedbus", "numpy", "pydantic"}
    assert packages.isdisjoint({"asyncio", "fcntl", "multiprocessing", "sqlite3", "ssl", "subprocess"})
    assert sum(module.startswith("fedbus") for module in modules) <= MOST_MODULES
