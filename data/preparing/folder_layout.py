"""Guess from the names and sizes of nested folders what they stand for: classes, users, or parts such as ``train``.

Levels are counted from the top: the file coat/patient1/3.png has coat on level 1 and patient1 on level 2. The guess
first drops the levels that can be neither classes nor users, and then chooses among the others.

The rules for images also apply to texts and NPY files. `counts` always has the number of images that each folder
contains directly.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from functools import cache, cached_property
from pathlib import Path, PurePath
from typing import NamedTuple

from fedbus.data.class_names import FolderLookup
from fedbus.data.errors import PreparationError, QuestionError
from fedbus.data.formats.part_names import TRAIN, WHOLE, PartName, group_by_part, part_name
from fedbus.data.images.recognising import image_suffixes
from fedbus.data.wording import Note, some_of

Folders = tuple[str, ...]
"""Names of the folders from the top down to an image."""

_USERS = "users"
"""Name of the folder into which fedbus itself writes the part for training."""
_IMAGE_WORDS = "images?|imgs?|pictures?|pics?|photos?|jpe?g|png|tiff?|files?|data|dataset|part"
"""Words of folder names that only say that there are images."""
_VERSION_WORDS = (
    f"{_IMAGE_WORDS}|masks?|seg|segmentations?|annotations?|labels?|ground|truth|groundtruth|gt|contours?|overlays?|heatmaps?|"
    "originals?|raw|processed|preprocessed|edited|cropped|crops?|resized|augmented|aug|augmentation|enhanced|thumbnails?|"
    "thumbs?|rgb|ir|infrared|depth|gr[ae]y|colou?r|left|right|front|back|before|after|day|night|indoor|outdoor"
)
"""Words of names that several folders have if they contain different versions or views of the same things."""
_UNLABELLED_NAME = re.compile(
    r"(?:unsup(?:ervised)?|(?:un|not[ _-]?)(?:labell?ed|sorted)|no[ _-]?labels?|to[ _-]?(?:label|sort))"
    rf"(?:[ _-](?:{_IMAGE_WORDS}))?[\W_\d]*",
    re.IGNORECASE,
)
"""Names of folders whose files have no class yet, such as unlabelled or unsorted_photos."""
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
_MANY_FOLDERS = 5
"""Fewest subfolders for each class that can be users, if their names do not recur in other classes."""
_FEW_IMAGES = 10
"""Most images that such a subfolder has on average. Subfolders that are classes usually have more."""
_MAX_GRADES = 10
"""Up to this many numbers can be classes, such as digits or the grades of a disease. More numbers are users."""


class Roles(NamedTuple):
    """Class and user of the images in a folder, if known."""

    label: str | None = None
    user: str | None = None


@dataclass(frozen=True)
class FolderLayout:
    """The roles of each folder. If other roles were possible, `note` describes the chosen ones."""

    roles: Mapping[Folders, Roles]
    note: str = ""


class _Naming(IntEnum):
    """How the folders of a level are named. The higher the value, the more likely they are users."""

    WORDS = 0
    """Names such as cat and dog, or numbered classes such as grade_3."""
    SMALL_NUMBERS = 1
    """Numbers of one or two digits."""
    NUMBERED = 2
    """Longer numbers, or one word with different numbers, such as s1 and s2."""
    OWNERS = 3
    """Names that contain a word for a user, such as patient1."""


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
    def naming(self) -> _Naming:
        """How much the names look like users."""
        return _naming_of(self.names)

    def __str__(self) -> str:
        return f"level {self.number} ({some_of(self.names, 3)})"


class _Choice(NamedTuple):
    """The levels that were guessed to have the classes and the users."""

    classes: _Level | None = None
    users: _Level | None = None


def folder_roles(files: Sequence[Path], classes_from: int | str | None, note: Note) -> Mapping[Folders, Roles]:
    """Return the class and the user of each folder that contains one of the files, whose paths are relative.

    `classes_from` is the value of `--classes-from`. `note` receives a sentence if the levels had to be chosen.
    """
    suffixes = image_suffixes()
    images = Counter(file.parts[:-1] for file in files if file.suffix.lower() in suffixes)
    counts: Mapping[Folders, int] = Counter(file.parts[:-1] for file in files)
    # Images can have names without an ending. So if no file has the ending of an image, all files count.
    if images:
        counts = {folder: images[folder] for folder in counts}
    loose = {folder: Roles() for folder in counts if any(map(is_unlabelled, folder))}
    if loose.keys() == counts.keys():
        return loose
    others = {folder: count for folder, count in counts.items() if folder not in loose}
    layout = find_folder_layout(others, classes_from=classes_from)
    if layout.note:
        note(layout.note)
    return {**layout.roles, **loose}


def is_unlabelled(name: str) -> bool:
    """Return whether a folder's name says that its files have no class."""
    return _UNLABELLED_NAME.fullmatch(name) is not None


def roles_for_classes(files: Sequence[PurePath], classes: Sequence[str]) -> Mapping[Folders, Roles]:
    """Return the roles of the files' folders if the classes are known, which needs no guess of a level.

    The class is that of the innermost folder that names one: Fruit/Apple/Pink-Lady has apples. Only folders with names
    such as user1 are users, because any other may be a variety or an album.
    """
    lookup = FolderLookup(classes)
    folders = {file.parts[:-1] for file in files}
    parts = find_parts(folders)
    roles = {}
    for folder in folders:
        names = list(folder)
        if parts.get(folder) == TRAIN:
            # The part for training must not pass for a class of vehicles.
            start = next((index for index, name in enumerate(names) if _part_of_folder(name) == TRAIN), len(names))
            del names[start : start + 1]
        matches = [found[0] for found in map(lookup.find, names) if len(found) == 1]
        users = [name for name in names if _USER_NAME.fullmatch(name) and not lookup.find(name)]
        roles[folder] = Roles(label=matches[-1] if matches else None, user=users[0] if users else None)
    if len({role.user for role in roles.values()} - {None}) < 2:
        # A single such name, as in phone_photos, is an album.
        return {folder: Roles(role.label) for folder, role in roles.items()}
    return roles


def find_folder_layout(images: Mapping[Folders, int], *, classes_from: int | str | None = None) -> FolderLayout:
    """Return the classes and users of folders. `images` has the number of images that each folder contains directly.

    The classes are the folders that name what an image shows. These are neither classes nor users: a folder around all
    others, parts such as ``train`` and ``test``, folders such as ``images``, and subfolders such as ``edited`` of a
    class that also has images itself. With `classes_from`, the classes are the folders on this level. Several
    levels, such as "1+2", give classes such as Greek/character01.

    Raises QuestionError if several levels can be the classes, and PreparationError if no folder is on `classes_from`.
    """
    deepest = max(map(len, images), default=0)
    class_levels = _parse_levels(classes_from)
    for number in class_levels:
        if not 1 <= number <= deepest:
            raise PreparationError(
                f"no folder is on level {number}; the deepest ones are on level {deepest}",
                hint="--classes-from 1 uses the folders directly below the source as classes",
            )

    paths = _without_plain_ends(images)
    counts: Counter[Folders] = Counter()
    for folder, path in paths.items():
        counts[path] += images[folder]
    levels = _candidate_levels(counts)

    if classes_from is None:
        classes, users = _guess_levels(levels, counts)
        class_levels = [] if classes is None else [classes.number]
    else:
        # The option may also name the level that `_without_plain_ends` has removed.
        paths = {folder: folder for folder in images}
        others = [level for level in levels if level.number not in class_levels]
        users = _most_like_users([level for level in others if not level.has_versions])

    user_levels = [] if users is None else [users.number]
    roles = {folder: Roles(_name_on(path, class_levels), _name_on(path, user_levels)) for folder, path in paths.items()}
    return FolderLayout(roles, _describe(levels, class_levels, users, counts))


def find_parts(folders: Collection[Folders], *, classes_from: int | str | None = None) -> dict[Folders, str]:
    """Return the part, such as train or test, of each folder that is in one.

    The topmost level whose names are parts decides, unless `classes_from` says that it has the classes.
    """
    deepest = max(map(len, folders), default=0)
    for number in range(1, deepest + 1):
        names = {folder: folder[number - 1] for folder in folders if len(folder) >= number}
        parts = _parts_by_name(set(names.values()))
        if parts and number not in _parse_levels(classes_from):
            return {folder: parts[name] for folder, name in names.items() if name in parts}
    return {}


def parts_of_files(files: Sequence[str], classes: Sequence[str]) -> dict[str, PartName]:
    """Return the part of each relative path, and the path below that part.

    Unlike in `find_parts`, a top folder such as ``test`` is a part even without its counterpart, unless it is a class.
    """
    paths = {file: tuple(file.split("/")) for file in files}
    parts = find_parts({path[:-1] for path in paths.values()})
    lookup = FolderLookup(classes)
    tops = set() if parts else {path[0] for path in paths.values() if len(path) > 1}
    lone_parts = {name for name in tops if _names_only_a_part(name) and not lookup.find(name)}
    found = {}
    for file, path in paths.items():
        if path[:-1] in parts or (len(path) > 1 and path[0] in lone_parts):
            part = parts.get(path[:-1]) or _part_of_folder(path[0])
            depth = [*map(_part_of_folder, path[:-1])].index(part) + 1
            found[file] = PartName(part, "/".join(path[depth:]))
        else:
            found[file] = PartName(WHOLE, file)
    return found


@cache
def _part_of_folder(name: str) -> str:
    return TRAIN if name.lower() == _USERS else part_name(name).part


def look_like_users(names: Sequence[str]) -> bool:
    """Return whether folders are named like users, such as author1, 2024 or clinic_lyon."""
    return _naming_of(names) >= _Naming.NUMBERED


def _naming_of(names: Sequence[str]) -> _Naming:
    if all(map(_USER_NAME.fullmatch, names)):
        return _Naming.OWNERS
    stems = {re.sub(r"[\W_\d]+", "", name) for name in names}
    differ_only_in_numbers = len(stems) <= 1 and all(re.search(r"\d", name) for name in names)
    if not differ_only_in_numbers or any(map(_NUMBERED_CLASS.match, names)):
        return _Naming.WORDS
    if all(re.fullmatch(r"\d{1,2}", name) for name in names):
        return _Naming.SMALL_NUMBERS
    return _Naming.NUMBERED


def _parse_levels(classes_from: int | str | None) -> list[int]:
    """Return the levels of a value such as 2 or "1+2", from the top. Raise PreparationError for other values."""
    if classes_from is None:
        return []
    if not re.fullmatch(r"\d{1,9}(?:\+\d{1,9})*", str(classes_from)):
        raise PreparationError(f"--classes-from {classes_from!r} is not a level", hint="use one such as 2, or 1+2")
    return sorted({*map(int, str(classes_from).split("+"))})


def _without_plain_ends(images: Mapping[Folders, int]) -> dict[Folders, Folders]:
    """Map each folder to the path by which it is judged, which is usually its own.

    If all images are in folders with plain names such as COVID/images/, that last name is dropped. The images then
    count as directly in their class.
    """
    filled = [folder for folder, count in images.items() if count]
    if all(is_plain(folder[-1]) for folder in filled if folder):
        return {folder: folder[:-1] for folder in images}
    return {folder: folder for folder in images}


def _name_on(path: Folders, levels: Sequence[int]) -> str | None:
    """Join the names that a path has on some levels. Return `None` without levels, or if the path is not as deep."""
    if not levels or len(path) < levels[-1]:
        return None
    return "/".join(path[number - 1] for number in levels)


def _candidate_levels(counts: Mapping[Folders, int]) -> list[_Level]:
    """Return the levels whose folders can be classes or users, from the top.

    A level on which all folders have the same name counts only if there would be no classes otherwise. Of such levels,
    `single` is the topmost one that directly holds images, or else the deepest.
    """
    levels: list[_Level] = []
    single: _Level | None = None
    single_holds_images = False
    for number, totals in sorted(_totals_by_level(counts).items()):
        level = _Level(number, sorted({folder[-1] for folder in totals}))
        if _are_parts(level.names) or all(map(is_plain, level.names)):
            continue
        holds_images = _holds_images_directly(totals, counts)
        if len(level.names) > 1:
            levels.append(level)
            if holds_images:
                # Deeper folders only have variants of these images.
                break
        elif not single_holds_images:
            single = level
            single_holds_images = holds_images
    has_only_owners = len(levels) == 1 and levels[0].naming == _Naming.OWNERS
    if single is not None and (not levels or has_only_owners):
        return [single, *levels]
    return levels


def _totals_by_level(counts: Mapping[Folders, int]) -> dict[int, Counter[Folders]]:
    """Count the images in or below each folder that has any, by the number of the folder's level."""
    totals: defaultdict[int, Counter[Folders]] = defaultdict(Counter)
    for folder, count in counts.items():
        if count:
            for number in range(1, len(folder) + 1):
                totals[number][folder[:number]] += count
    return totals


def _holds_images_directly(totals: Counter[Folders], counts: Mapping[Folders, int]) -> bool:
    """Return whether at least half of a level's images belong to folders that have images outside their subfolders."""
    direct = sum(total for folder, total in totals.items() if counts.get(folder, 0) >= _DIRECT_SHARE * total)
    return 2 * direct >= totals.total()


def _guess_levels(levels: Sequence[_Level], counts: Mapping[Folders, int]) -> _Choice:
    """Choose the levels with the classes and the users. Raise QuestionError if several levels can be the classes."""
    user_like = [level for level in levels if level.naming >= _Naming.NUMBERED]
    class_like = [level for level in levels if level.naming < _Naming.NUMBERED]
    users = _most_like_users(user_like)
    match class_like, user_like:
        case [], []:
            return _Choice()
        case [], [level] if level.naming == _Naming.OWNERS:
            return _Choice(users=level)
        case [], [level]:
            # Without any other folders, numbered ones are classes, as in a collection of faces.
            return _Choice(classes=level)
        case [level], _:
            # day/ beside night/ can be classes, but images/ beside masks/ hardly are.
            if not (level.has_versions and any(map(is_plain, level.names))):
                return _Choice(classes=level, users=users)
        case [upper, lower], _:
            choice = _choose_of_two(upper, lower, counts)
            return _Choice(classes=choice.classes, users=users or choice.users)
    # What remains is ambiguous: versions of images, several levels like users and none like classes, or three or more
    # levels like classes.
    raise _question(class_like or user_like)


def _most_like_users(levels: Sequence[_Level]) -> _Level | None:
    return max(levels, key=lambda level: level.naming, default=None)


def _choose_of_two(upper: _Level, lower: _Level, counts: Mapping[Folders, int]) -> _Choice:
    """Choose between two levels that are both named with words or small numbers, or raise QuestionError."""
    # Names such as raw/ and edited/ may or may not be classes. Ask, and propose the other level first.
    if lower.has_versions:
        raise _question([upper, lower])
    if upper.has_versions:
        raise _question([lower, upper])
    inside = {folder: count for folder, count in counts.items() if len(folder) >= lower.number}
    pair_count = len({(folder[upper.number - 1], folder[lower.number - 1]) for folder in inside})
    upper_count = len(upper.names)
    lower_count = len(lower.names)
    # If the upper folders are users, the same class names recur below them. There are two signs of this: more than half
    # of all combinations of an upper and a lower name exist, or there are few lower names, and each occurs in at least
    # 1.5 upper folders on average.
    most_pairs_occur = 2 * pair_count > upper_count * lower_count
    few_names_are_shared = lower_count <= upper_count and 2 * pair_count >= 3 * lower_count
    lower_names_recur = most_pairs_occur or few_names_are_shared

    match upper.naming, lower.naming:
        case _Naming.WORDS, _Naming.SMALL_NUMBERS:
            # A few recurring numbers may be grades or users. Other numbers are users, as in cat/17.
            if lower_names_recur and lower_count <= _MAX_GRADES:
                raise _question([upper, lower])
            return _Choice(classes=upper, users=lower)
        case _Naming.SMALL_NUMBERS, _Naming.SMALL_NUMBERS:
            # There are usually fewer classes than users.
            if upper_count == lower_count:
                raise _question([upper, lower])
            if upper_count < lower_count:
                return _Choice(classes=upper, users=lower)
        case _Naming.WORDS, _Naming.WORDS if not lower_names_recur:
            are_many = pair_count >= _MANY_FOLDERS * upper_count
            are_small = sum(inside.values()) <= _FEW_IMAGES * pair_count
            # Many small folders with names of their own are users, as in melanoma/smith.
            if are_many and are_small:
                return _Choice(classes=upper, users=lower)
            # The upper folders only group the classes, as in animals/cat and vehicles/car.
            return _Choice(classes=lower)
    # In all other cases, each user has a folder with classes in it, as in anna/cat.
    return _Choice(classes=lower, users=upper)


def _describe(
    levels: Sequence[_Level], class_levels: Sequence[int], users: _Level | None, folders: Collection[Folders]
) -> str:
    """Return a note about the chosen levels, or an empty text if there was no choice."""
    if len(levels) < 2 and users is None:
        return ""
    clauses = []
    classes = " joined with ".join(str(level) for level in levels if level.number in class_levels)
    if classes:
        clauses.append(f"the classes are the folders on {classes}")
    if users is not None:
        clauses.append(f"the users are the {len(users.names)} folders on {users}")
    if class_levels:
        upper_levels = [level.number for level in levels if level.number < class_levels[-1]]
        with_upper = sorted({*class_levels, *upper_levels})
        merged = _count_classes(folders, class_levels)
        separate = _count_classes(folders, with_upper)
        if merged < separate:
            clauses.append(
                "folders of the same name in different folders are one class; "
                f"--classes-from {'+'.join(map(str, with_upper))} makes {separate} classes of these {merged}"
            )
    return f"{'; '.join(clauses)}; --classes-from LEVEL chooses another level for the classes"


def _count_classes(folders: Collection[Folders], levels: Sequence[int]) -> int:
    return len({_name_on(folder, levels) for folder in folders} - {None})


def _question(levels: Sequence[_Level]) -> QuestionError:
    """Return the error that asks for the level of the classes. The most likely level is the first."""
    named = " or ".join(map(str, levels))
    choices = tuple(str(level.number) for level in levels)
    hint = "add " + " or ".join(f"--classes-from {number}" for number in choices)
    if len(levels) > 1:
        message = f"it is not clear which folders are the classes: those on {named}"
    else:
        message = f"it is not clear whether the folders on {named} are classes"
        hint += " if they are"
    versions = []
    for level in levels:
        if level.has_versions:
            versions += [name for name in level.names if not is_plain(name)]
    if versions:
        hint += f"; to leave out folders, add --without NAME, such as --without {versions[-1]}"
    return QuestionError(message, hint=hint, option="classes-from", choices=choices)


def _are_parts(names: Collection[str]) -> bool:
    """Return whether the folders are the parts of a collection for training and for evaluation."""
    # A single folder `train` between others can be a class of vehicles.
    return bool(_parts_by_name(names)) or all(map(_names_only_a_part, names))


def _names_only_a_part(name: str) -> bool:
    """Return whether a name is like ``test`` or ``val_images``, and unlike ``blood_test``."""
    if name.lower() == _USERS:
        return True
    parsed = part_name(name)
    return parsed.part != WHOLE and not parsed.words


def _parts_by_name(names: Collection[str]) -> dict[str, str]:
    """Return the part of each folder name that mentions one, if there are parts for training and for evaluation."""
    spellings = {name: TRAIN if name.lower() == _USERS else name for name in names}
    # `group_by_part` would take a name without any part for training. Among folders, one has to say so.
    if all(part_name(spelling).part != TRAIN for spelling in spellings.values()):
        return {}
    groups = group_by_part(spellings.values())
    groups.pop(WHOLE, None)
    parts = {spelling: part for part, members in groups.items() for spelling in members}
    return {name: parts[spelling] for name, spelling in spellings.items() if spelling in parts}


def is_plain(name: str) -> bool:
    """Return whether a folder's name only says that it has images, as ``photos`` and ``images_01`` do."""
    return _consists_of(_IMAGE_WORDS, name)


def _consists_of(words: str, name: str) -> bool:
    """Return whether a name consists of some of the words, and perhaps numbers, such as images_01."""
    return re.fullmatch(rf"[\W_\d]*(?:(?:{words})(?:[\W_\d]+|$))+", name, re.IGNORECASE) is not None
