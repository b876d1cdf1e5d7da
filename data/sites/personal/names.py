"""Judge how much a single cell looks like a person's name."""

from __future__ import annotations

import re
from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

from fedbus.data.sites.personal.word_lists import word_lists, word_set, words_in
from fedbus.data.tables.marks import NO, NONE, SEXES, YES

_TITLES = word_set(
    "mr mrs ms miss mx dr dra dott dottssa prof sir herr frau mme mlle madame monsieur sra srta senor senora sig "
    "signor signora dhr mevr pani"
)
_BESIDE_NAMES = word_set(
    "jr sr jun ii iii iv md phd dds dvm rn np med dent dipl ing mag mgr bsc msc mba univ rev pan m fr hr ssa don dona "
    "van von der den de del della di da das do dos du la le el al bin binti ben ter ten y e "
    "wife husband son daughter mother father sister brother spouse nurse doctor patient tochter sohn"
)
"""Degrees, particles and relations, which say nothing about the other words."""
_OF_PLACES = word_set("st ste saint sainte sankt san santa santo sao fort ft port mount mt lake new los las bad nova")
"""These begin the names of places and hospitals, such as St. Mary."""
_MONTHS = word_set("jan feb mar apr april may mai jun june juni jul july juli aug august sep september oct october to")
"""The months that are names too, and what joins two of them."""
_ANSWERS = YES | NO | NONE | {*SEXES}
_BETWEEN_PARTS = re.compile(r"[()\[\];:/&|]| - | (?:and|und) |\b(?:by|with) ")
"""A name can be one part of a cell, as in "Anna Example (daughter)"."""
_INITIAL = re.compile(r"(?<![^\W_])[^\W\d_]\.|, ?[^\W\d_]$")
_LOWER_CASE_WORD = re.compile(r"\b[a-z]{2,}\b")
_WORDS_OF_SENTENCE = 3
"""Words in lower case that make a cell a sentence, in which capitals mark a name. "Charles Bonnet syndrome" has one."""
_CAPITALISED = re.compile(r"(?:\b[A-ZÀ-Þ][\w'’-]*\.? ?){2,}")
_TWO_LETTERS = re.compile(r"[^\W\d_]{2}|[^\x00-\u024f]")
"""Numbers and codes such as E11 lack these, and need no lists."""
_SPECIES = re.compile(r"[A-Z]\. ?[a-z]+")
_HYPHENATED = re.compile(r"[^\W_]+(?:[-–]+[^\W_]+)+")
_JOINED_WORDS = re.compile(r"(?<=[a-z]{3})(?=[A-Z][a-z]{2})")
_WITHOUT_BLANKS = re.compile(r"[\u3040-\u30ff\u4e00-\u9fff\uac00-\ud7af]{2,6}")
"""Chinese, Japanese and Korean names begin with the family name, and have no blank after it."""
_LONGEST_FAMILY_NAME = 3
"""Characters of such a family name."""
_LONGEST_ABBREVIATION = 2
"""Letters of a code such as that of a state, which is often a short name too."""
_SYLLABLES = 2
_LONGEST_SYLLABLE = 4
"""Vietnamese, Korean and Chinese names have a family name and two short syllables."""
_MOST_WORDS = 5
_LONGEST_CELL = 200


class Likeness(IntEnum):
    """How much a cell looks like a name."""

    NONE = 0
    """It has an ordinary word, as in "Parkinson Disease", or no word at all."""
    SHAPE = 1
    """It has no known family name, or it is a known place."""
    WEAK = 2
    """It is a name that has another meaning too, such as "Brown", or one family name beside unknown words."""
    LIKELY = 3
    """It is a given or family name and nothing else, or a given name beside unknown words."""
    SURE = 4
    """It has a given name and a family name, or a title or an initial beside a name."""


class Name(NamedTuple):
    """A cell's likeness, and its words without titles and initials. It `is_full` unless it is a single word.

    It `has_form` if it is written as full names are: two or three capitalised words, which are not ordinary or a place.
    """

    likeness: Likeness
    words: tuple[str, ...] = ()
    is_full: bool = False
    has_form: bool = False


@lru_cache(maxsize=1 << 14)
def as_name(cell: str) -> Name:
    """Return the part of a cell that looks most like a name."""
    if len(cell) > _LONGEST_CELL or cell.lower() in _ANSWERS or not _TWO_LETTERS.search(cell):
        return Name(Likeness.NONE)
    parts = _BETWEEN_PARTS.split(cell)
    if len(_LOWER_CASE_WORD.findall(cell)) >= _WORDS_OF_SENTENCE:
        parts += _CAPITALISED.findall(cell)
    best = max(map(_judged, parts))
    if best.likeness == Likeness.SURE:
        return best
    # Anything less counts only if it is the whole cell.
    if any(map(str.isdigit, cell)):
        return Name(Likeness.NONE)
    return best if len(parts) == 1 else _judged(cell)


def _judged(part: str) -> Name:
    all_words = [word for word in words_in(_JOINED_WORDS.sub(" ", part)) if word.isalpha()]
    if len(all_words) == 1 and _WITHOUT_BLANKS.fullmatch(all_words[0]):
        return _judged_without_blanks(all_words[0])
    words = _name_words(all_words)
    if _MONTHS.issuperset(words) or len(words) > _MOST_WORDS:
        return Name(Likeness.NONE)
    lists = word_lists()
    if _has_ordinary_word(all_words, words):
        # Beside a given name, an ordinary word may be a rare family name.
        may_be_name = len(words) == 2 and words[-1 if "," in part else 0] in lists.given
        return Name(Likeness.SHAPE, words, is_full=True) if may_be_name else Name(Likeness.NONE)
    is_full = len(all_words) > 1
    if is_full and _is_place(all_words, part):
        return Name(Likeness.SHAPE, words, is_full)
    is_sure = _has_title(all_words, words) or _has_initial(part, words) or _has_both_names(part, words)
    if _is_town_and_region(part):
        return Name(Likeness.WEAK, words, is_full)
    # Hyphens alone also join places and brands, such as Mercedes-Benz.
    if is_sure and not _HYPHENATED.fullmatch(part.strip()):
        return Name(Likeness.SURE, words, is_full, has_form=True)
    return Name(_likeness_of(words), words, is_full, _has_form(part, words))


def _has_ordinary_word(all_words: list[str], words: tuple[str, ...]) -> bool:
    """Return whether a word is ordinary and no name. The syllables of "Nguyen Van An" are words only by chance."""
    lists = word_lists()
    if not any(word in lists.ordinary and not _is_listed(word) for word in words):
        return False
    family_name, *syllables = all_words
    are_syllables = len(syllables) == _SYLLABLES and max(map(len, syllables)) <= _LONGEST_SYLLABLE
    if not (are_syllables and family_name in lists.family):
        return True
    return not any(_is_listed(word) and word not in lists.ordinary for word in all_words)


def _has_form(part: str, words: tuple[str, ...]) -> bool:
    written = [word for word in part.replace(",", " ").split() if word not in _BESIDE_NAMES]
    if len(words) == 1 or len(written) not in {2, 3} or not all(word[0].isupper() for word in written):
        return False
    lists = word_lists()
    abbreviations = [word for word in written if word.isupper() or word.endswith(".")]
    has_abbreviation = bool(abbreviations) and not part.isupper()
    has_place = any(word in lists.proper and word not in lists.given for word in words)
    return not (has_abbreviation or has_place or lists.ordinary.issuperset(words))


def _is_place(all_words: list[str], part: str) -> bool:
    has_prefix = all_words[0] in _OF_PLACES and "," not in part
    return has_prefix or " ".join(all_words) in word_lists().proper


def _is_town_and_region(part: str) -> bool:
    towns, comma, region = part.partition(",")
    if not comma:
        return False
    # Hyphens may join the towns of one area.
    has_town = any(map(_is_proper, (towns, *towns.split("-"))))
    return has_town and (_is_proper(region) or len("".join(words_in(region))) == _LONGEST_ABBREVIATION)


def _is_proper(text: str) -> bool:
    return " ".join(words_in(text)) in word_lists().proper


def _has_title(all_words: list[str], words: tuple[str, ...]) -> bool:
    return not _TITLES.isdisjoint(all_words[:-1]) and any(map(_is_listed, words))


def _has_initial(part: str, words: tuple[str, ...]) -> bool:
    """Return whether a family name has an initial, unlike in "E. coli" and "W. Germany"."""
    lists = word_lists()
    has_family_name = any(word in lists.family and word not in lists.proper for word in words)
    return has_family_name and _INITIAL.search(part) is not None and not _SPECIES.fullmatch(part)


def _has_both_names(part: str, words: tuple[str, ...]) -> bool:
    """Return whether there are a given name and a family name, in an order that is usual."""
    lists = word_lists()
    first, *others = dict.fromkeys(words)
    if first in lists.given and not lists.family.isdisjoint(others):
        return True
    # Without a comma or the caret of HL7, "East Asia" would be a name.
    may_lead = first in lists.family and ("," in part or "^" in part or first not in lists.ordinary)
    return may_lead and not lists.given.isdisjoint(others)


def _name_words(all_words: list[str]) -> tuple[str, ...]:
    """Leave out titles, initials and particles. The latter can be names themselves, as in "Ben Li" and "Le Thi"."""
    words = [word for word in all_words if word not in _TITLES and not _is_initial(word)]
    without_particles = [word for word in words if word not in _BESIDE_NAMES]
    if len(without_particles) > 1:
        return tuple(without_particles)
    only_particles = _BESIDE_NAMES - word_lists().given
    return tuple(word for word in words if word not in only_particles)


def _is_initial(word: str) -> bool:
    """Return whether a word is a single letter. A Chinese character has no capital, and can be a whole name."""
    return len(word) == 1 and word != word.upper()


def _likeness_of(words: tuple[str, ...]) -> Likeness:
    """Judge words of which each is a name or unknown."""
    lists = word_lists()
    listed = [*filter(_is_listed, words)]
    telling = listed
    if len(listed) < len(words):
        # Many places and brands have a family name beside an unknown word.
        telling = [word for word in listed if word in lists.given]
    for word in telling:
        is_abbreviation = word.isascii() and len(word) <= _LONGEST_ABBREVIATION
        if not (is_abbreviation or word in lists.ordinary or word in lists.proper):
            return Likeness.LIKELY
    return Likeness.WEAK if listed else Likeness.SHAPE


def _judged_without_blanks(word: str) -> Name:
    lists = word_lists()
    if word in lists.proper:
        return Name(Likeness.SHAPE, (word,))
    ends = [end for end in range(1, min(len(word), _LONGEST_FAMILY_NAME + 1)) if word[:end] in lists.family]
    if any(word[end:] in lists.given for end in ends):
        return Name(Likeness.SURE, (word,), is_full=True)
    if _is_listed(word):
        return Name(Likeness.LIKELY, (word,))
    # Many ordinary words begin with such a character too.
    return Name(Likeness.WEAK, (word,), is_full=True) if ends else Name(Likeness.SHAPE, (word,))


def _is_listed(word: str) -> bool:
    return word in word_lists().given or word in word_lists().family
