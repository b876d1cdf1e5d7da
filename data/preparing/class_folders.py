"""Read images or texts from folders whose names are their classes or their users, such as ``neg/`` and ``pos/``.

Levels are counted from the top: the file coat/patient1/3.png has coat on level 1 and patient1 on level 2.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cached_property, partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from fedbus.data.dataset import MAX_ID
from fedbus.data.encodings import ENCODING_HINT, Decoded, decode, is_text, read_beginning
from fedbus.data.errors import PreparationError, QuestionError, TextError, reading
from fedbus.data.file_access import files_below
from fedbus.data.formats.part_names import TRAIN, WHOLE, group_by_part, part_name
from fedbus.data.formats.table_files import verdict_on
from fedbus.data.formats.text_files import is_chat
from fedbus.data.images.decoding import image_suffixes
from fedbus.data.images.writing import ImageSource, image_file
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.wording import Note, count_of, printable, some_of

Folders = tuple[str, ...]
"""Names of the folders from the top down to an image."""

_USERS = "users"
_IMAGE_WORDS = "images?|imgs?|pictures?|pics?|photos?|jpe?g|png|tiff?|files?|data|dataset|part"
"""Words of folder names that only say that there are images."""
_VERSION_WORDS = (
    f"{_IMAGE_WORDS}|masks?|seg|segmentations?|annotations?|labels?|ground|truth|groundtruth|gt|contours?|overlays?|heatmaps?|"
    "originals?|raw|processed|preprocessed|edited|cropped|crops?|resized|augmented|aug|augmentation|enhanced|thumbnails?|"
    "thumbs?|rgb|ir|infrared|depth|gr[ae]y|colou?r|left|right|front|back|before|after|day|night|indoor|outdoor"
)
"""Words of names that several folders have if they contain different versions or views of the same things."""
_USER_NAME = re.compile(
    r"(?:patient|client|user|participant|customer|member|device|phone|site|hospital|clinic|centre|center|institution)s?"
    r"(?:[\W_]*\d|[\W_]+\w).*",
    re.IGNORECASE,
)
"""Names of users, such as patient1 or clinic_lyon."""
_NUMBERED_CLASS = re.compile(r"n\d{8}|(?:class|category|type|label|grade|stage|level|score)[\W_]*\d+", re.IGNORECASE)
"""Names of classes that look like numbered users: WordNet ids, as in ImageNet, and names such as grade_3."""
_DIRECT_SHARE = 0.05
"""Minimum share of a class's images outside its subfolders. Its subfolders then only have variants, such as edited
images, and are neither classes nor users."""
_MANY_FOLDERS, _FEW_IMAGES = 5, 10
"""Subfolders whose names do not recur are users if there are at least this many for each class, with at most this many
images each. Subfolders that are classes usually have more images."""
_MAX_GRADES = 10
"""Up to this many numbers can be classes, such as digits or the grades of a disease. More numbers are users."""
_UNLABELLED_NAME = re.compile(r"unsup(ervised)?|unlabell?ed", re.IGNORECASE)
_USUAL_CLASS = re.compile(r"pos(itive)?|neg(ative)?|(.*_)?(spam|ham)", re.IGNORECASE)
_PROSE_ENDING = re.compile(r"(\.(te?xt|eml|msg|\w*\d\w*))?", re.IGNORECASE)
"""Endings of messages and articles. Those of source code and of manuals are missing."""
_MANY_TEXTS = 20
"""Fewest texts in a typical folder for which folders with any names are classes. Fewer are usually a person's files."""
_SHORT_TEXT_BYTES = 20_000
"""Most bytes of a typical text to classify. Longer ones are usually books or chapters."""
_JUDGED_FILES, _TEXT_SHARE = 50, 0.8
"""Number of files that are judged, and the share of them that has to be texts."""


class Roles(NamedTuple):
    """Class and user of the images in a folder, if known."""

    label: str | None = None
    user: str | None = None


@dataclass(frozen=True)
class FolderLayout:
    """The roles of each folder. If other roles were possible, `note` describes the chosen ones."""

    roles: Mapping[Folders, Roles]
    note: str = ""


def folder_sources(
    folder: Path,
    *,
    leave_out: Path | None = None,
    classes_from: int | str | None = None,
    without: Collection[str] = (),
    note: Note = lambda text: None,
) -> list[ImageSource]:
    """Return the files below a folder as sources, sorted by name, with the class and the user that their folders name.

    `find_folder_layout` describes which folders are classes or users.

    Args:
        folder: the folder to search. Hidden and system files below it are skipped.
        leave_out: another folder to skip, because a dataset may be written into `folder` itself.
        classes_from: level of the folders that are the classes. 1 is the level directly below `folder`.
        without: names of folders to skip, such as "masks", or patterns of files, such as "*_mask*".
        note: called with a sentence about skipped files, and about the classes and users if there was a choice.

    Raises PreparationError if the folder does not exist, or contains no folder with a name in `without`. Raises
    QuestionError if it is not clear which folders are the classes.
    """
    if not folder.is_dir():
        raise PreparationError(f"{folder} is not a folder", hint="use a folder of images")
    hidden: list[Path] = []
    files = [
        (path.relative_to(folder), path, problem)
        for path, problem in files_below(folder, leave_out=leave_out, hidden=hidden.append)
    ]
    if hidden:
        names = sorted({path.name for path in hidden})
        note(f"hidden and system files and folders that were skipped: {len(hidden)} ({some_of(names)})")
    for name in without:
        kept = [file for file in files if name not in file[0].parts[:-1] and not fnmatchcase(file[0].name, name)]
        if len(kept) == len(files):
            raise PreparationError(
                f"{folder} has no folder {name} to leave out, and no such file", hint="see --without"
            )
        if not (files := kept):
            raise PreparationError(f"--without {name} leaves no file of {folder}", hint="correct --without")
    roles = folder_roles([relative for relative, _, _ in files], classes_from, note)
    sources = []
    for relative, path, problem in files:
        label, user = roles[relative.parts[:-1]]
        name, open_file = printable(relative.as_posix()), partial(image_file, path, problem)
        sources.append(ImageSource(name, label and printable(label), open_file, user and printable(user)[:MAX_ID]))
    return sources


def read_text_classes(
    folder: Path, files: Iterable[Path], options: SourceOptions, note: Note
) -> dict[str, LabelledTexts]:
    """Return the texts of each part with their folders as classes, or nothing unless the layout speaks for classes.

    `find_folder_layout` describes which folders are classes or users.

    Raises QuestionError if several levels can be the classes, and TextError if `options.encoding` does not fit.
    """
    places = {path: path.relative_to(folder).parts[:-1] for path in files if path.is_file()}
    names = {name for place in places.values() for name in place}
    unwanted = {*options.without, *filter(_UNLABELLED_NAME.fullmatch, names)}
    counts = Counter(place for place in places.values() if unwanted.isdisjoint(place))
    inside = [path for path, place in places.items() if place and place in counts and path.stat().st_size]
    judged = inside[:: len(inside) // _JUDGED_FILES + 1]
    if not judged or sum(map(is_text, judged)) < _TEXT_SHARE * len(judged):
        return {}
    is_asked = options.classes_from is not None or any(map(_USUAL_CLASS.fullmatch, names))
    is_likely = is_asked or _are_messages(judged, median(counts[places[path]] for path in judged))
    try:
        layout = find_folder_layout(counts, classes_from=options.classes_from)
    except QuestionError as error:
        if not is_likely:
            return {}
        error.hint += "; for a model that learns to continue the texts, add --read-as text"
        raise
    classes = sorted({role.label for role in layout.roles.values() if role.label is not None})
    if options.classes_from is None:
        if len(classes) < 2:
            return {}
        # Numbered folders, such as author1 or 2024, are rarely classes.
        if not is_likely or _Level(0, classes).likeness_to_users >= 2:
            level = min(place.index(classes[0]) for place in counts if classes[0] in place) + 1
            note(
                f"a model learns to continue these texts; if the folders {some_of(classes, 3)} are their classes, add "
                f"--classes-from {level}"
            )
            return {}
    options.reject_except(("classes_from", "without", "tokenizer", "tokens", "encoding"), "folders of texts")
    for name in sorted(options.without):
        _check_left_out(folder, name, names)
    note(
        f"each file is a text to classify, and the folders {some_of(classes, 3)} are the classes; for a model that "
        "learns to continue the texts, add --read-as text"
    )
    if layout.note:
        note(layout.note)
    parts = find_parts(counts, classes_from=options.classes_from)
    rows: dict[str, list[tuple[str, str, str | None, str]]] = {}
    skipped, guesses = [], []
    for path, place in places.items():
        name = printable(path.relative_to(folder).as_posix())
        label, user = layout.roles.get(place, (None, None))
        if label is None or (parts and place not in parts) or not (decoded := _read_text(path, options.encoding)):
            skipped.append(name)
            continue
        if decoded.note:
            guesses.append(f"{name} {decoded.note}")
        row = decoded.text.strip(), printable(label), user and printable(user), name
        rows.setdefault(parts.get(place, WHOLE), []).append(row)
    if skipped:
        note(f"skipped {count_of(len(skipped), 'file')} without a class or a text: {some_of(skipped, 3)}")
    if guesses:
        note(f"the encoding of {count_of(len(guesses), 'file')} is a guess: {guesses[0]}")
    return {part: LabelledTexts(*zip(*found, strict=True)) for part, found in rows.items()}


def folder_roles(files: Sequence[Path], classes_from: int | str | None, note: Note) -> Mapping[Folders, Roles]:
    """Return the classes and users of all folders that contain files."""
    suffixes = image_suffixes()
    images = Counter(file.parts[:-1] for file in files if file.suffix.lower() in suffixes)
    folders = dict.fromkeys(file.parts[:-1] for file in files)
    # Images can have names without an ending.
    counted = {folder: images[folder] for folder in folders} if images else Counter(file.parts[:-1] for file in files)
    layout = find_folder_layout(counted, classes_from=classes_from)
    if layout.note:
        note(layout.note)
    return layout.roles


def find_folder_layout(images: Mapping[Folders, int], *, classes_from: int | str | None = None) -> FolderLayout:
    """Return the classes and users of folders. `images` has the number of images that each folder contains directly.

    The classes are the folders that name what an image shows. These are neither classes nor users: a folder around all
    others, parts such as ``train`` and ``test``, folders such as ``images``, and subfolders such as ``edited`` of a
    class that also has images itself. With `classes_from`, the classes are the folders on this level. Several
    levels, such as "1+2", give classes such as Greek/character01.

    Raises QuestionError if several levels can be the classes, and PreparationError if no folder is on `classes_from`.
    """
    deepest = max(map(len, images), default=0)
    classes = _numbers(classes_from)
    if missing := [number for number in classes if not 1 <= number <= deepest]:
        raise PreparationError(
            f"no folder is on level {missing[0]}; the deepest ones are on level {deepest}",
            hint="--classes-from 1 uses the folders directly below the source as classes",
        )
    # Without this folder, the images of COVID/images/ are directly in the class.
    ignored = all(_is_plain(folder[-1]) for folder, count in images.items() if folder and count)
    paths = {folder: folder[:-1] if ignored else folder for folder in images}
    counts: Counter[Folders] = Counter()
    for folder, path in paths.items():
        counts[path] += images[folder]
    levels = _levels(counts)
    if classes_from is None:
        chosen, users = _choose(levels, counts)
        classes = [] if chosen is None else [chosen]
    else:
        paths = {folder: folder for folder in images}
        others = [level for level in levels if level.number not in classes and not level.has_versions]
        users = max(others, key=lambda level: level.likeness_to_users, default=None)

    def name(path: Folders, numbers: Sequence[int]) -> str | None:
        return "/".join(path[number - 1] for number in numbers) if numbers and len(path) >= numbers[-1] else None

    user_level = [] if users is None else [users.number]
    roles = {folder: Roles(name(path, classes), name(path, user_level)) for folder, path in paths.items()}
    return FolderLayout(roles, _describe(levels, classes, users, counts))


def find_parts(folders: Collection[Folders], *, classes_from: int | str | None = None) -> dict[Folders, str]:
    """Return the part of each folder that is in one, such as ``train`` or ``test``. They are not on `classes_from`."""
    for level in range(max(map(len, folders), default=0)):
        parts = _parts({folder[level] for folder in folders if len(folder) > level})
        if parts and level + 1 not in _numbers(classes_from):
            return {folder: parts[folder[level]] for folder in folders if folder[level:] and folder[level] in parts}
    return {}


@dataclass(frozen=True)
class _Level:
    """A level whose folders can be classes or users."""

    number: int
    names: Sequence[str]

    @cached_property
    def has_versions(self) -> bool:
        """Whether most of the folders can contain versions of the same images, such as images and masks."""
        return 2 * sum(_consists_of(_VERSION_WORDS, name) for name in self.names) > len(self.names)

    @cached_property
    def likeness_to_users(self) -> int:
        """How much the names look like users.

        3 for owners, 2 for other numbered names and long numbers, 1 for numbers of one or two digits, 0 for words.
        """
        if all(map(_USER_NAME.fullmatch, self.names)):
            return 3
        stems = {re.sub(r"[\W_\d]+", "", name) for name in self.names}
        if len(stems) > 1 or any(not re.search(r"\d", name) or _NUMBERED_CLASS.match(name) for name in self.names):
            return 0
        return 1 if all(re.fullmatch(r"\d{1,2}", name) for name in self.names) else 2

    def __str__(self) -> str:
        return f"level {self.number} ({some_of(self.names, 3)})"


def _numbers(classes_from: int | str | None) -> list[int]:
    """Return the levels of a value such as 2 or "1+2", from the top. Raise PreparationError for other values."""
    if classes_from is None:
        return []
    if not re.fullmatch(r"\d{1,9}(?:\+\d{1,9})*", str(classes_from)):
        raise PreparationError(f"--classes-from {classes_from!r} is not a level", hint="use one such as 2, or 1+2")
    return sorted({*map(int, str(classes_from).split("+"))})


def _choose(levels: Sequence[_Level], counts: Mapping[Folders, int]) -> tuple[int | None, _Level | None]:
    """Return the number of the level with the classes, and the level with the users.

    Raises QuestionError if several levels can be the classes.
    """
    owners = [level for level in levels if level.likeness_to_users >= 2]
    others = [level for level in levels if level.likeness_to_users < 2]
    users = max(owners, key=lambda level: level.likeness_to_users, default=None)
    match others:
        case [] if not owners:
            return None, None
        case [] if len(owners) == 1:
            # Without any other folders, numbered ones are classes, as in a collection of faces, except owners.
            return (None, users) if owners[0].likeness_to_users == 3 else (owners[0].number, None)
        case [level] if not (level.has_versions and any(map(_is_plain, level.names))):
            return level.number, users
        case [upper, lower]:
            classes, other = _choose_of_two(upper, lower, counts)
            return classes.number, users or other
    raise _question(others or owners)


def _choose_of_two(upper: _Level, lower: _Level, counts: Mapping[Folders, int]) -> tuple[_Level, _Level | None]:
    """Return the level with the classes and the one with the users. Both have words or numbers as names."""
    if upper.has_versions or lower.has_versions:
        raise _question([upper, lower] if lower.has_versions else [lower, upper])
    inside = {folder: count for folder, count in counts.items() if len(folder) >= lower.number}
    pairs = len({(folder[upper.number - 1], folder[lower.number - 1]) for folder in inside})
    above, below = len(upper.names), len(lower.names)
    # Clients have mostly the same classes, or each class occurs at several clients.
    recur = 2 * pairs > above * below or (below <= above and 2 * pairs >= 3 * below)
    match upper.likeness_to_users, lower.likeness_to_users:
        case 0, 1:
            if recur and below <= _MAX_GRADES:
                raise _question([upper, lower])
            return upper, lower
        case 1, 1:
            if above == below:
                raise _question([upper, lower])
            return (upper, lower) if above < below else (lower, upper)
        case 0, 0 if not recur:
            # The lower folders are users, or classes in groups such as animals/cat and vehicles/car.
            users = pairs >= _MANY_FOLDERS * above and sum(inside.values()) <= _FEW_IMAGES * pairs
            return (upper, lower) if users else (lower, None)
    return lower, upper


def _levels(counts: Mapping[Folders, int]) -> list[_Level]:
    """Return the levels whose folders can be classes or users, from the top.

    A level with a single folder counts only if there would be no classes otherwise.
    """
    below: defaultdict[int, Counter[Folders]] = defaultdict(Counter)
    for folder, count in counts.items():
        for number in range(1, len(folder) + 1):
            if count:
                below[number][folder[:number]] += count
    levels: list[_Level] = []
    single: list[tuple[_Level, bool]] = []
    for number in sorted(below):
        level = _Level(number, sorted({folder[-1] for folder in below[number]}))
        if _is_split(level.names) or all(map(_is_plain, level.names)):
            continue
        complete = sum(
            count for folder, count in below[number].items() if counts.get(folder, 0) >= _DIRECT_SHARE * count
        )
        is_last = 2 * complete >= below[number].total()
        if len(level.names) > 1:
            levels.append(level)
            if is_last:
                break
        elif not single or not single[-1][1]:
            single.append((level, is_last))
    if not levels or (len(levels) == 1 and levels[0].likeness_to_users == 3):
        return [*(level for level, _ in single[-1:]), *levels]
    return levels


def _describe(
    levels: Sequence[_Level], classes: Sequence[int], users: _Level | None, folders: Collection[Folders]
) -> str:
    """Return a note about the chosen levels, or an empty text if there was no choice."""
    named = " joined with ".join(str(level) for level in levels if level.number in classes)
    chosen = [f"the classes are the folders on {named}"] if named else []
    if users is not None:
        chosen.append(f"the users are the {len(users.names)} folders on {users}")
    if len(levels) < 2 and users is None:
        return ""
    if classes:
        apart = sorted({*classes, *(level.number for level in levels if level.number < classes[-1])})
        inside = [folder for folder in folders if len(folder) >= classes[-1]]
        merged, separate = (
            len({tuple(folder[number - 1] for number in numbers) for folder in inside}) for numbers in (classes, apart)
        )
        if merged < separate:
            chosen.append(
                "folders of the same name in different folders are one class; "
                f"--classes-from {'+'.join(map(str, apart))} makes {separate} classes of these {merged}"
            )
    return f"{'; '.join(chosen)}; --classes-from LEVEL chooses another level for the classes"


def _question(levels: Sequence[_Level]) -> QuestionError:
    """Return the error that asks for the level of the classes. The most likely level is the first."""
    choices = " or ".join(f"--classes-from {level.number}" for level in levels)
    versions = [name for level in levels if level.has_versions for name in level.names if not _is_plain(name)]
    narrower = f"; to leave out folders, add --without NAME, such as --without {versions[-1]}" if versions else ""
    named = " or ".join(map(str, levels))
    return QuestionError(
        f"it is not clear which folders are the classes: those on {named}"
        if len(levels) > 1
        else f"it is not clear whether the folders on {named} are classes",
        hint=f"add {choices}{'' if len(levels) > 1 else ' if they are'}{narrower}",
        option="classes-from",
        choices=tuple(str(level.number) for level in levels),
    )


def _is_split(names: Collection[str]) -> bool:
    """Return whether the folders are the parts of a collection for training and for evaluation."""
    # A single folder `train` between others can be a class of vehicles.
    return bool(_parts(names)) or all(name.lower() == _USERS or _is_only_part(name) for name in names)


def _is_only_part(name: str) -> bool:
    found = part_name(name)
    return bool(found.part) and not found.words


def _parts(names: Collection[str]) -> dict[str, str]:
    """Return the part of each folder of a level that is one. fedbus itself calls the part for training `users`."""
    spelt = {name: TRAIN if name.lower() == _USERS else name for name in names}
    if all(part_name(name).part != TRAIN for name in spelt.values()):
        return {}
    parts = {name: part for part, found in group_by_part(spelt.values()).items() for name in found if part != WHOLE}
    return {name: parts[spelling] for name, spelling in spelt.items() if spelling in parts}


def _is_plain(name: str) -> bool:
    return _consists_of(_IMAGE_WORDS, name)


def _consists_of(words: str, name: str) -> bool:
    """Return whether a name consists of some of the words, and perhaps numbers, such as images_01."""
    return re.fullmatch(rf"[\W_\d]*(?:(?:{words})(?:[\W_\d]+|$))+", name, re.IGNORECASE) is not None


def _are_messages(files: Sequence[Path], per_folder: float) -> bool:
    """Return whether a sample of files consists of short prose from folders with many files."""
    if per_folder < _MANY_TEXTS or median(path.stat().st_size for path in files) > _SHORT_TEXT_BYTES:
        return False
    prose = [path for path in files if _PROSE_ENDING.fullmatch(path.suffix) and verdict_on(path) == "text"]
    return sum(not is_chat(read_beginning(path).decode(errors="replace")) for path in prose) >= _TEXT_SHARE * len(files)


def _read_text(path: Path, encoding: str | None) -> Decoded | None:
    """Return the text of a file, or `None` if it is binary."""
    with reading(path, TextError, OSError, UnicodeError, LookupError, hint=ENCODING_HINT):
        content = path.read_bytes()
        try:
            return decode(content, encoding)
        except UnicodeError:
            if b"\0" in content:
                return None
            if encoding:
                raise
            # Old mails have control characters, and bytes that CP1252 lacks.
            return decode(content, "latin-1")._replace(note="was read as Latin-1; to change this, use --encoding")


def _check_left_out(folder: Path, name: str, names: Collection[str]) -> None:
    if name not in names:
        raise PreparationError(f"{folder} has no folder {name} to leave out", hint="see --without")
