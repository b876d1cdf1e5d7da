"""Corrections reach the next run, whatever happens to the CSV file and to the photos."""

from __future__ import annotations

import csv
import io
import random
import re
from collections.abc import Callable, Sequence
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.labels import label_list
from fedbus.labels.corrections import corrections_for
from fedbus.labels.errors import LabelListError
from fedbus.labels.from_run import LabelledPhoto
from fedbus.labels.label_list import LabelList
from fedbus.labels.photos import photo_id
from fedbus.labels.settings import ReviewSettings
from tests.support.label_lists import CLASSES, NAME, dataset_of, listed, random_photos, random_pixels

PHOTOS = random_photos(6)
Rows = list[dict[str, str]]


class NextRun:
    """Asks for the corrections as a run does, and keeps the notes of the last call."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.notes = ""

    def __call__(self, photos: Sequence[LabelledPhoto] = PHOTOS, classes: Sequence[str] = CLASSES) -> dict[int, str]:
        notes: list[str] = []
        corrections = corrections_for(dataset_of(self._folder, photos, classes), notes.append)
        self.notes = "\n".join(notes)
        return corrections


@pytest.fixture
def next_run(tmp_path: Path) -> NextRun:
    return NextRun(tmp_path / "users")


def rows_of(labels: LabelList) -> Rows:
    """Return the rows in the order of their files."""
    text = labels.path.read_text("utf-8-sig")
    rows = csv.DictReader(io.StringIO(text), delimiter=";" if text.startswith("file;") else ",")
    return sorted(rows, key=lambda row: row["file"].lstrip("'"))


def save(labels: LabelList, rows: Rows, separator: str = ",", encoding: str = "utf-8") -> None:
    text = io.StringIO()
    writer = csv.DictWriter(text, rows[0], delimiter=separator)
    writer.writeheader()
    writer.writerows(rows)
    labels.path.write_bytes(text.getvalue().encode(encoding, "replace"))


def edit(labels: LabelList, row: int, label: str) -> Rows:
    rows = rows_of(labels)
    rows[row]["label"] = label
    save(labels, rows)
    return rows


def copies_of(labels: LabelList) -> list[bytes]:
    return [path.read_bytes() for path in sorted(labels.path.parent.glob("*.csv.*"))]


def correct_on_page(labels: LabelList, photo: LabelledPhoto, label: str | None) -> None:
    with labels.opened() as store:
        labels.take_in_edits(store, print)
        store.correct(photo_id(photo.pixels), label)
        labels.update_file(store, print)


def test_without_a_list_nothing_is_noted_or_created(next_run: NextRun) -> None:
    assert (next_run(), next_run.notes) == ({}, "")
    assert not ReviewSettings().review_folder.exists()


async def test_an_edited_label_becomes_a_persons(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    assert [*rows_of(labels)[3].values()][:4] == ["train/03.jpg", "apple", "0.75", "labeller"]
    assert next_run() == {}
    edit(labels, 3, " LEEK ")
    assert next_run() == {3: "leek"}
    assert f"1 correction from {labels.path}" in next_run.notes
    assert [*rows_of(labels)[3].values()][:4] == ["train/03.jpg", "leek", "", "person"]
    edit(labels, 3, "")
    assert next_run() == {}
    assert rows_of(labels)[3]["label"] == "apple"


async def test_confirmations_are_counted_apart_also_after_a_run_with_them(next_run: NextRun) -> None:
    only_guessed = PHOTOS[2]._replace(label=None)
    labels = await listed([*PHOTOS[:2], only_guessed])
    given = {0: "pear", 1: "pear", 2: "leek"}
    for number, label in given.items():
        correct_on_page(labels, PHOTOS[number], label)
    assert next_run() == given
    assert "1 correction and 2 confirmations from" in next_run.notes
    await listed([photo._replace(label=CLASSES.index("pear"), is_by_person=True) for photo in PHOTOS[:2]], run=2)
    assert next_run() == given
    assert "1 correction, 1 confirmation and 1 earlier label from" in next_run.notes


@pytest.mark.parametrize("encoding", ["utf-8-sig", "cp1252", "utf-16"])
@pytest.mark.parametrize("separator", [",", ";", "\t"])
async def test_the_file_survives_a_spreadsheet(next_run: NextRun, separator: str, encoding: str) -> None:
    classes = ("001", "002", "1-2", "Äpfel, grün", "=cmd()", "梨")
    as_saved = {"001": "1", "002": "2", "1-2": "02. Jan"}
    photos = random_photos(12, classes)
    photos[0] = photos[0]._replace(file="=1+1.jpg")
    labels = await listed(photos, classes)
    rows = rows_of(labels)
    assert (rows[0]["file"], rows[4]["label"]) == ("'=1+1.jpg", "'=cmd()")
    for row in rows:
        row["label"] = row["label_before"] = as_saved.get(row["label"], row["label"])
        row["probability"] = row["probability"].replace(".", ",")
        row["my note"] = "keep; this"
    for number, label in {0: "2", 1: "Äpfel, grün", 2: "'=cmd()", 3: "'1-2"}.items():
        rows[number]["label"] = label
    save(labels, rows[::-1][2:], separator, encoding)
    assert next_run(photos, classes) == {0: "002", 1: "Äpfel, grün", 2: "=cmd()", 3: "1-2"}
    assert len(rows_of(labels)) == len(photos)
    assert [row["my note"] for row in rows_of(labels)] == ["keep; this"] * 10 + [""] * 2
    assert copies_of(labels) == []


@pytest.mark.parametrize("note", ["", "ripe, soft"])
@pytest.mark.parametrize("first_class", ["pineapple, ananas", "ripe; sweet"])
async def test_rows_that_excel_has_left_in_one_cell_are_read_and_then_get_semicolons(
    next_run: NextRun, first_class: str, note: str
) -> None:
    classes = (first_class, "pear", "leek")
    labels = await listed(PHOTOS, classes)
    cell = f'"{first_class}"' if "," in first_class else first_class
    text = labels.path.read_text().replace(f"00.jpg,{cell},", "00.jpg,leek,").replace("01.jpg,pear,", f"01.jpg,{cell},")
    # Excel splits at its own separator, and saves rows of equal length.
    rows = list(csv.reader(text.splitlines(), delimiter=";"))
    if note:
        rows[1].append(note)
    width = max(map(len, rows))
    with labels.path.open("w", newline="") as file:
        csv.writer(file, delimiter=";").writerows(row + [""] * (width - len(row)) for row in rows)
    assert next_run(PHOTOS, classes) == {0: "leek", 1: first_class}
    correct_on_page(labels, PHOTOS[2], "pear")
    assert labels.path.read_text().startswith("file;label;")
    assert [row["label"] for row in rows_of(labels)[:3]] == ["leek", first_class, "pear"]
    assert note in labels.path.read_text()


async def test_added_columns_stay_with_their_photos(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    notes = ['two\nlines, "quoted"', "=B2", "-", " größer ", "", "001"]
    rows = [{"note": note, **row, "shelf": row["file"]} for note, row in zip(notes, rows_of(labels), strict=True)]
    save(labels, rows[::-1])
    for label in ("leek", "pear"):
        correct_on_page(labels, PHOTOS[0], label)
        edit(labels, 3, label)
        assert next_run() == {0: label, 3: label}
    renamed = PHOTOS[1]._replace(file="train/99.jpg")
    await listed([PHOTOS[0], renamed, *PHOTOS[2:]], run=2)
    kept = {row["shelf"]: row["note"] for row in rows_of(labels)}
    assert kept == {photo.file: note for photo, note in zip(PHOTOS, notes, strict=True)}
    assert (rows_of(labels)[-1]["file"], rows_of(labels)[-1]["note"]) == ("train/99.jpg", "=B2")
    assert copies_of(labels) == []


async def test_copies_of_a_photo_keep_their_own_cells_also_without_a_header() -> None:
    labels = await listed([PHOTOS[0], PHOTOS[0]._replace(file="train/copy.jpg")])
    header, *lines = labels.path.read_text().splitlines()
    first, second = sorted(lines)
    labels.path.write_text(f"{header}\n{second},,copy\n{first},,original\n")
    correct_on_page(labels, PHOTOS[0], "leek")
    assert [line.rpartition(",")[2] for line in labels.path.read_text().splitlines()] == ["", "original", "copy"]


async def test_text_that_the_new_file_lacks_stays_in_copies_that_nothing_replaces(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    versions = []
    for old, new in (("file,", "Checked on Monday\nfile,"), ("0.75", "unsure")):
        labels.path.write_text(labels.path.read_text().replace(old, new, 1))
        versions.append(labels.path.read_bytes())
        correct_on_page(labels, PHOTOS[5], "leek")
    save(labels, [{**row, "note": "blurred"} for row in rows_of(labels)])
    next_run()
    versions.append(labels.path.read_bytes())
    await listed(PHOTOS[1:], run=2)
    assert copies_of(labels) == versions


async def test_replace_all_and_the_word_person_and_added_rows_count(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    labels.path.write_text(labels.path.read_text().replace("pear", "leek").replace("1.00,labeller", "1.00,person"))
    assert next_run() == {0: "apple", 1: "leek", 4: "leek"}
    labels.path.write_text("file;label\ntrain\\02.jpg;pear\ntrain/03.jpg;apple\n")
    assert next_run() == {0: "apple", 1: "leek", 2: "pear", 4: "leek"}


async def test_a_stale_copy_undoes_no_later_correction(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    still_open = edit(labels, 0, "pear")
    correct_on_page(labels, PHOTOS[0], "leek")
    correct_on_page(labels, PHOTOS[1], "apple")
    still_open[2]["label"] = "pear"
    save(labels, still_open)
    assert next_run() == {0: "leek", 1: "apple", 2: "pear"}
    assert "1 of your later labels" in next_run.notes


@pytest.mark.parametrize("seed", range(3))
async def test_the_last_label_wins_in_any_order_of_page_spreadsheet_and_runs(next_run: NextRun, seed: int) -> None:
    chance = random.Random(seed)
    labels = await listed(PHOTOS[:3])
    given: dict[int, str | None] = {}
    still_open = rows_of(labels)
    for step in range(2, 22):
        number = chance.randrange(3)
        row = still_open[number]
        match chance.choice(["page", "spreadsheet", "spreadsheet", "reopen", "run"]):
            case "page":
                given[number] = chance.choice([*CLASSES, None])
                correct_on_page(labels, PHOTOS[number], given[number])
            case "spreadsheet":
                new = [name for name in (*CLASSES, "") if name not in (row["label"], row["label_before"])]
                given[number] = row["label"] = chance.choice(new)
                save(labels, still_open)
            case "reopen":
                still_open = rows_of(labels)
            case "run":
                await listed(PHOTOS[:3], run=step)
        assert next_run(PHOTOS[:3]) == {number: label for number, label in given.items() if label}
        shown = [(given[n], "person") if given.get(n) else (CLASSES[n], "labeller") for n in range(3)]
        assert [(row["label"], row["given_by"]) for row in rows_of(labels)] == shown


@pytest.mark.parametrize(("photos", "most"), [(4, 3), (10, 5)])
async def test_up_to_three_or_half_of_the_labels_can_be_emptied_at_once(
    next_run: NextRun, photos: int, most: int
) -> None:
    shown = random_photos(photos)
    labels = await listed(shown)
    save(labels, [{**row, "given_by": "Person"} for row in rows_of(labels)])
    confirmed = next_run(shown)
    rows = rows_of(labels)
    save(labels, [{**row, "label": ""} for row in rows[: most + 1]] + rows[most + 1 :])
    with pytest.raises(LabelListError, match="emptied"):
        next_run(shown)
    save(labels, [{**row, "label": ""} for row in rows[:most]] + rows[most:])
    assert next_run(shown) == {number: confirmed[number] for number in range(most, photos)}


async def test_a_row_without_an_id_is_an_edit_only_if_its_label_has_changed(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    for number in (0, 1, 2):
        correct_on_page(labels, PHOTOS[number], "pear")
    labels.path.write_text("file,label,label_before\ntrain/00.jpg,apple,apple\ntrain/03.jpg,leek,apple\n")
    assert next_run() == {0: "pear", 1: "pear", 2: "pear", 3: "leek"}
    labels.path.write_text("file,label\ntrain/02.jpg,leek\ntrain/04.jpg,pear\n")
    assert next_run() == {0: "pear", 1: "pear", 2: "leek", 3: "leek"}


async def test_a_number_that_fits_two_classes_is_not_guessed(next_run: NextRun) -> None:
    classes = ("1.5", "1.50", "2.5")
    labels = await listed(PHOTOS, classes)
    edit(labels, 0, "2,5")
    assert next_run(PHOTOS, classes) == {0: "2.5"}
    edit(labels, 2, "1,500")
    with pytest.raises(LabelListError, match=r"1\.5.*1\.50"):
        next_run(PHOTOS, classes)


async def test_a_save_between_reading_and_writing_is_not_overwritten(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    with labels.opened() as store:
        read = labels.take_in_edits(store, print)
        store.correct(photo_id(PHOTOS[0].pixels), "leek")
        edit(labels, 1, "apple")
        labels.write_file(store, read, print)
    assert next_run() == {0: "leek", 1: "apple"}


@pytest.mark.parametrize(
    ("own", "other", "other_day", "other_classes", "used"),
    [
        ("pear", "leek", 3, CLASSES, "leek"),
        ("pear", "leek", 2, CLASSES, "pear"),
        ("pear", "leek", 1, CLASSES, "pear"),
        (None, "leek", 1, CLASSES, None),
        ("pear", None, 3, CLASSES, None),
        ("pear", "ripe", 3, ("ripe", "green", "rotten"), "pear"),
        ("pear", None, 3, ("ripe", "green", "rotten"), "pear"),
    ],
)
async def test_the_list_of_another_folder_counts_if_its_label_is_later_and_for_the_same_task(
    next_run: NextRun,
    own: str | None,
    other: str | None,
    other_day: int,
    other_classes: Sequence[str],
    used: str | None,
) -> None:
    photo = photo_id(PHOTOS[1].pixels)
    labels = await listed(PHOTOS, other_classes)
    with labels.opened() as store:
        store.correct(photo, other, f"2020-01-0{other_day}")
    for path in (labels.path, labels.store_path):
        path.rename(path.with_stem("earlier-name"))
    with (await listed(PHOTOS)).opened() as store:
        store.correct(photo, own, "2020-01-02")
    for _ in range(2):
        assert next_run() == ({1: used} if used else {})
    assert "earlier-name" not in next_run.notes


async def test_unread_edits_follow_a_renamed_folder_and_mistakes_about_other_photos_stop_nothing(
    next_run: NextRun,
) -> None:
    for name, photos, label in [("earlier-name", PHOTOS[:3], "leek"), ("other-photos", PHOTOS[3:], "no class")]:
        labels = await listed(photos)
        edit(labels, 1, label)
        for path in (labels.path, labels.store_path):
            path.rename(path.with_stem(name))
    assert next_run(PHOTOS[1:3]) == {0: "leek"}
    for path in labels.path.parent.glob("earlier-name.*"):
        path.unlink()
    smaller = PHOTOS[1]._replace(pixels=random_pixels(1, 24))
    assert next_run([smaller]) == {0: "leek"}


@pytest.mark.parametrize(
    ("before", "after", "is_kept"),
    [
        ("a/pear/1.jpg", ["a/apple/1.jpg"], False),
        ("a/pear/1.jpg", ["a/leek/1.jpg"], True),
        ("a/pear/1.jpg", ["b/pear/2.jpg"], True),
        ("a/pear/1.jpg", ["a/apple/copy.jpg", "a/pear/1.jpg"], True),
    ],
    ids=["to another class", "to the corrected class", "within its class", "copied"],
)
async def test_only_a_move_to_another_class_takes_a_correction_back(
    next_run: NextRun, before: str, after: list[str], is_kept: bool
) -> None:
    correct_on_page(await listed([PHOTOS[0]._replace(file=before)]), PHOTOS[0], "leek")
    photos = [PHOTOS[0]._replace(file=file) for file in after]
    assert next_run(photos) == (dict.fromkeys(range(len(after)), "leek") if is_kept else {})
    # The move is known by now, and takes back no later correction.
    correct_on_page(LabelList.of_folder(NAME), PHOTOS[0], "pear")
    assert next_run(photos) == dict.fromkeys(range(len(after)), "pear")


@pytest.mark.parametrize(
    ("spoil", "message", "hint"),
    [
        (lambda text: text.replace(",pear,", ",paer,", 1), "row 3: 'paer'", "'pear'"),
        (lambda text: text.replace(",pear,", ",pear, ripe,", 1), "row 3", "quotes"),
        (lambda text: text.replace(",pear,", ',"pear,', 1), "row 3", "quote"),
        (lambda text: text + "train/1.jpg,pear\n", "row 8", "train/01.jpg"),
        (lambda text: re.sub(r"jpg,\w+,", "jpg,,", text), "emptied", "delete"),
        (lambda text: text.partition("\n")[2], "file and label", "first row"),
        (lambda text: "PK\x03\x04\0\0\x01", "not a text", "CSV"),
    ],
)
async def test_a_mistake_is_named_and_its_file_is_kept(
    next_run: NextRun, spoil: Callable[[str], str], message: str, hint: str
) -> None:
    labels = await listed(PHOTOS)
    save(labels, rows_of(labels))
    spoilt = spoil(labels.path.read_text())
    labels.path.write_text(spoilt)
    with pytest.raises(LabelListError) as raised:
        next_run()
    assert str(labels.path) in raised.value.message
    assert message in raised.value.message
    assert hint in raised.value.hint
    notes: list[str] = []
    await listed(PHOTOS, run=2, notes=notes)
    assert labels.path.read_text() == spoilt
    assert message in notes[0]


async def test_two_files_of_one_photo_cannot_get_two_labels(next_run: NextRun) -> None:
    photos = [PHOTOS[0], PHOTOS[0]._replace(file="train/copy.jpg")]
    labels = await listed(photos)
    edit(labels, 0, "pear")
    edit(labels, 1, "leek")
    with pytest.raises(LabelListError, match="rows 2 and 3"):
        next_run(photos)
    edit(labels, 1, "apple")
    assert next_run(photos) == {0: "pear", 1: "pear"}


@pytest.mark.parametrize("lost", [".csv", ".sqlite"])
async def test_either_file_alone_keeps_the_corrections(next_run: NextRun, lost: str) -> None:
    labels = await listed(PHOTOS)
    correct_on_page(labels, PHOTOS[1], "leek")
    labels.path.with_suffix(lost).unlink()
    assert next_run() == {1: "leek"}


async def test_a_locked_file_loses_nothing(next_run: NextRun, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(path: Path, content: bytes) -> None:
        raise PermissionError(13, "Permission denied")

    labels = await listed(PHOTOS)
    monkeypatch.setattr(label_list, "write_atomically", refuse)
    edit(labels, 0, "pear")
    correct_on_page(labels, PHOTOS[0], "leek")
    assert next_run() == {0: "leek"}


async def test_corrections_outlast_a_run_with_fewer_photos_and_other_classes(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    for number, label in {0: "leek", 1: "apple", 5: "pear"}.items():
        correct_on_page(labels, PHOTOS[number], label)
    others = ("Apple", "plum")
    assert next_run(PHOTOS[:2], others) == {1: "Apple"}
    assert "lacks: leek" in next_run.notes
    assert "lacks: train/05.jpg" in next_run.notes
    await listed(random_photos(2, others), others, run=2)
    assert next_run() == {0: "leek", 1: "apple", 5: "pear"}


async def test_a_run_with_a_correction_keeps_the_label_that_taking_it_back_restores() -> None:
    in_folder = PHOTOS[1]._replace(file="train/pear/1.jpg", is_by_person=True, is_in_class_folder=True)
    labels = await listed([PHOTOS[0], in_folder])
    corrected = [photo._replace(label=2, is_by_person=True) for photo in (PHOTOS[0], in_folder)]
    for photo in corrected:
        correct_on_page(labels, photo, "leek")
    await listed(corrected, run=2)
    for photo in corrected:
        correct_on_page(labels, photo, None)
    assert [(row["label"], row["given_by"]) for row in rows_of(labels)] == [("apple", "labeller"), ("pear", "folder")]


async def test_a_photo_that_was_moved_to_the_class_of_its_correction_keeps_that_class_without_it() -> None:
    labels = await listed(PHOTOS[:1])
    correct_on_page(labels, PHOTOS[0], "leek")
    moved = PHOTOS[0]._replace(file="train/leek/0.jpg", label=2, is_by_person=True, is_in_class_folder=True)
    await listed([moved], run=2)
    correct_on_page(labels, moved, None)
    assert [(row["label"], row["given_by"]) for row in rows_of(labels)] == [("leek", "folder")]


async def test_an_earlier_run_does_not_replace_the_list() -> None:
    await listed(PHOTOS, run=2)
    assert len(rows_of(await listed(PHOTOS[:1], run=1))) == len(PHOTOS)


async def test_a_correction_follows_its_photo_until_a_class_folder_says_otherwise(next_run: NextRun) -> None:
    labels = await listed(PHOTOS)
    correct_on_page(labels, PHOTOS[0], "leek")
    assert next_run([PHOTOS[1], PHOTOS[0]._replace(file="train/trip/new.jpg")]) == {1: "leek"}
    assert next_run([PHOTOS[1], PHOTOS[0]._replace(file="train/pear/new.jpg")]) == {}
    assert "train/pear/new.jpg" in next_run.notes


@pytest.mark.parametrize("box", [(0, 0, 64, 64), (4, 4, 60, 60), (11, 4, 53, 60)])
async def test_a_correction_follows_its_photo_to_another_model_and_back(
    next_run: NextRun, box: tuple[int, int, int, int]
) -> None:
    def for_other_model(number: int) -> LabelledPhoto:
        pixels = Image.fromarray(random_pixels(number, 64)).resize((48, 48), box=box)
        return PHOTOS[number]._replace(pixels=np.asarray(pixels))

    labels = await listed(PHOTOS)
    correct_on_page(labels, PHOTOS[1], "leek")
    others = [for_other_model(number) for number in range(len(PHOTOS))]
    assert next_run(others) == {1: "leek"}
    assert next_run.notes == f"using 1 correction from {labels.path}"
    await listed(others, run=2)
    correct_on_page(labels, others[1], "apple")
    assert next_run() == {1: "apple"}


async def test_a_correction_follows_a_photo_that_was_renamed_and_prepared_for_another_model(next_run: NextRun) -> None:
    correct_on_page(await listed(PHOTOS), PHOTOS[1], "leek")
    others = [photo._replace(file=f"new/{photo.file}") for photo in random_photos(len(PHOTOS), side=48)]
    assert next_run(others) == {1: "leek"}
    correct_on_page(await listed(others, run=2), others[1], "apple")
    assert next_run(others) == {1: "apple"}
    assert next_run() == {1: "apple"}, "with the first names and the first model again"


@pytest.mark.parametrize("spot", [32, 2], ids=["another scene", "the same camera"])
async def test_another_photo_with_the_same_name_gets_no_correction(next_run: NextRun, spot: int) -> None:
    def taken(number: int, seed: int) -> LabelledPhoto:
        pixels = random_pixels(0).copy()
        pixels[:spot, :spot] = random_pixels(seed)[:spot, :spot]
        return PHOTOS[number]._replace(pixels=pixels)

    photos = [taken(number, number) for number in range(len(PHOTOS))]
    correct_on_page(await listed(photos), photos[1], "leek")
    photos[1] = taken(1, seed=99)
    assert next_run(photos) == {}
    assert "train/01.jpg" in next_run.notes


async def test_a_table_of_the_person_with_the_same_name_is_left_alone(next_run: NextRun) -> None:
    own = ReviewSettings().review_folder / f"{NAME}.csv"
    own.parent.mkdir()
    own.write_text("file,label\n1.jpg,cat\n")
    assert next_run() == {}
    edit(await listed(PHOTOS), 0, "pear")
    assert next_run() == {0: "pear"}
    assert own.read_text() == "file,label\n1.jpg,cat\n"


@pytest.mark.parametrize("name", ["../../up", "", ".", "a/b\\c:\0", "-rf", "🍐" * 200, "梨" * 200])
def test_any_name_gives_a_file_in_the_folder_of_lists(name: str) -> None:
    path = LabelList.of_folder(name).path
    assert path.parent == ReviewSettings().review_folder
    assert path.stem[0].isalnum()
    assert len(path.name.encode()) < 220
