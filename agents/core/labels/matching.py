"""Match raw labels to the classes of a model, without guessing between two classes.

A class name may list synonyms ("tabby, tabby cat"). A raw label is compared in this order:

1. with the class names,
2. with synonyms, ignoring case, punctuation and articles,
3. with the plural or singular of synonyms,
4. part by part, if it lists several names ("cat or dog"),
5. with similar spellings of synonyms (``rapidfuzz``).

If a step finds several classes, the raw label is ambiguous. Steps 4 and 5 are skipped for raw labels such as "unknown"
or "not a cat". A name does not match if it is only part of the other one ("boot" and "ankle boot", or "sea lion" and
"lion"). Such classes are only returned as candidates.

Plurals are derived from class names, and not by removing endings from raw labels: "skis" is a plural of "ski", but
"lens" and "news" are not plurals. ``PLURAL_ONLY`` lists words whose singular means something else, such as "glasses".

A *key* is a text after ``normalise``. If the labeller is a classifier, its possible raw labels are its own class names,
and ``match_classes`` matches all of them at once.
"""

from __future__ import annotations

import re
import unicodedata
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from fedbus.agents.core.labels.plurals import PLURAL_ONLY, plurals_of_word
from fedbus.data.class_names import as_given, make_unique

DEFAULT_THRESHOLD = 88.0
"""Minimum similarity of a spelling, 0 to 100. It allows one wrong letter, or two swapped ones, in nine letters."""
MAX_RAW_LABEL = 2_000
"""Characters beyond which a raw label is prose, and is compared with no class."""
_CANDIDATE_SCORE = 60.0
"""Minimum similarity of a class that is offered as a candidate, 0 to 100."""
_MAX_CANDIDATES = 5
"""Most classes that are offered for one raw label."""
_SEPARATORS = re.compile(r"[,;/|()\n]| or | and ")
_LEAD_IN = re.compile(
    r"^(?:(?:i think |i believe |probably |maybe )?(?:this|it|that|(?:the|this) (?:image|picture|photo|object))"
    r"(?: is| s| shows| depicts| contains| looks like)|answer|label|class|category)\b"
)
_WORD = re.compile(r"[^\W_]+")
_ARTICLES = re.compile(r"^(?:(?:a|an|the|some)\s+)+")
_NEGATION = re.compile(
    r"\b(?:not|no|neither|nor|cannot|can t|isn t|doesn t|don t|unable|none|unknown|unsure|unclear)\b"
)
_WORDS_FOR_UNKNOWN = frozenset({"", "n a", "na", "idk", "null", "other", "others", "something else", "dunno"})


@dataclass(frozen=True)
class Matched:
    """The raw label matches exactly one class."""

    index: int
    how: Literal["exact", "synonym", "fuzzy"]


@dataclass(frozen=True)
class Ambiguous:
    """The raw label matches several classes.

    ``candidates`` are their indices. After a match by similar spelling, the best is first.
    """

    candidates: tuple[int, ...]
    reason: Literal["ambiguous"] = "ambiguous"


@dataclass(frozen=True)
class Rejected:
    """The raw label matches no class: the labeller does not know, or names something else."""

    reason: Literal["unknown", "not_a_class"]
    candidates: tuple[int, ...] = ()
    """Indices of similar classes, best first."""


MatchResult = Matched | Ambiguous | Rejected


class LabelMatcher:
    """Matches raw labels to ``classes``. ``threshold`` is the minimum similarity of a spelling, 0 to 100."""

    def __init__(self, classes: Sequence[str], *, threshold: float = DEFAULT_THRESHOLD) -> None:
        self.classes = tuple(classes)
        self._threshold = threshold
        # Each table maps a spelling to the indices of the classes that have it.
        self._by_name: defaultdict[str, set[int]] = defaultdict(set)
        self._by_synonym: defaultdict[str, set[int]] = defaultdict(set)
        self._by_plural: defaultdict[str, set[int]] = defaultdict(set)
        # If classes share a name, a number tells them apart, as in "crane (134)". Raw labels usually have the plain
        # name.
        for index, (name, plain) in enumerate(zip(self.classes, as_given(self.classes), strict=True)):
            for full in (name, plain):
                self._by_name[full.strip()].add(index)
            for synonym in (name, plain, *_SEPARATORS.split(plain)):
                if key := normalise(synonym):
                    self._by_synonym[key].add(index)
        for key, indices in self._by_synonym.items():
            for plural in _plurals_of_name(key) - PLURAL_ONLY:
                self._by_plural[plural] |= indices
        self._by_spelling = self._by_plural | self._by_synonym
        # The words are sorted, so that their order does not change the similarity of a spelling.
        self._by_sorted_words: defaultdict[str, set[int]] = defaultdict(set)
        for key, indices in self._by_spelling.items():
            self._by_sorted_words[_sorted_words(key)] |= indices

    def match(self, raw_label: str | None, *, suggests: bool = True) -> MatchResult:
        """Return the class that ``raw_label`` matches, the classes that it may mean, or why it matches none.

        Without ``suggests``, a rejection has no candidates, which take most of the time.
        """
        text = (raw_label or "").strip()
        if len(text) > MAX_RAW_LABEL:
            return Rejected("not_a_class")
        for verbatim in (text, text.strip(" .")):
            if verbatim in self._by_name:
                return _one_of(self._by_name[verbatim], "exact")
        key = normalise(text)
        if same_name := self._named(key):
            return _one_of(same_name, "synonym")
        if key in _WORDS_FOR_UNKNOWN or _NEGATION.search(key):
            return Rejected("unknown", self._candidates(key) if suggests else ())
        if named := self._named_parts(text):
            return _one_of(named, "synonym")
        if similar := self._similar(key):
            return _one_of(similar, "fuzzy")
        return Rejected("not_a_class", self._candidates(key) if suggests else ())

    def _named(self, key: str) -> set[int]:
        """Return the classes with this synonym, or else those with its singular or plural."""
        if key in self._by_synonym:
            return self._by_synonym[key]
        # "Wine glasses" matches the class "wine glass", but "dark glass" must not match the class "dark glasses".
        plurals = [plural for plural in _plurals_of_name(key) if plural.split()[-1] not in PLURAL_ONLY]
        return self._by_plural.get(key, set()).union(*(self._by_synonym.get(plural, ()) for plural in plurals))

    def _named_parts(self, text: str) -> list[int]:
        """Return the classes that the parts of "tabby cat, tabby" or "cat or dog" match, if every part matches one.

        If some classes match all parts, return only these.
        """
        parts = [key for key in map(normalise, _SEPARATORS.split(text.casefold())) if key]
        named = [self._named(part) for part in parts]
        if len(parts) < 2 or not all(named):
            return []
        return sorted(set.intersection(*named) or set.union(*named))

    def _similar(self, key: str) -> list[int]:
        """Return the classes with a synonym of similar spelling, best first."""
        # Imported here, because a site in a browser lacks the package. Its teacher gives only exact names.
        from rapidfuzz import process
        from rapidfuzz.distance import OSA

        # The default threshold excludes short words: one letter turns them into others ("eagle", "beagle").
        similar = process.extract(
            _sorted_words(key),
            self._by_sorted_words.keys(),
            scorer=OSA.normalized_similarity,
            score_cutoff=self._threshold / 100,
            limit=None,
        )
        # A true singular or plural has already matched in ``_named``. Any that is left has another meaning, such as
        # "eyeglass" and "eyeglasses", and must not match as a typo.
        plurals = {_sorted_words(plural) for plural in _plurals_of_name(key)}
        names = (name for name, _, _ in similar if name not in plurals)
        return _classes(self._by_sorted_words, (name for name in names if key not in _plurals_of_name(name)))

    def _candidates(self, key: str) -> tuple[int, ...]:
        """Return the classes to suggest for a rejected raw label, best first. Sharing some words is enough."""
        if not key:
            return ()
        from rapidfuzz import fuzz, process

        similar = process.extract(
            key,
            self._by_spelling.keys(),
            scorer=fuzz.token_set_ratio,
            score_cutoff=_CANDIDATE_SCORE,
            limit=2 * _MAX_CANDIDATES,  # A class can be found twice, in the singular and in the plural.
        )
        return tuple(_classes(self._by_spelling, (name for name, _, _ in similar))[:_MAX_CANDIDATES])


def match_classes(names: Sequence[str], classes: Sequence[str]) -> dict[int, int]:
    """Return the index of the class that each of a model's class names stands for, by the index of the name.

    Equal names are matched first. Classes that share a name, such as the two cranes of ImageNet, are equal if their
    indices are equal too. Other names, and their synonyms after commas, can only match the remaining classes. Names
    that match none or several classes are left out, and similar spellings do not match: lipstick is no slipstick.
    """
    index_of = {name: index for index, name in enumerate(classes)}
    found = {number: index_of[name] for number, name in enumerate(make_unique(names)) if name in index_of}
    matcher = LabelMatcher(classes, threshold=100)
    taken = frozenset(found.values())
    for number, name in enumerate(names):
        if number not in found and len(taken) < len(classes):
            verdicts = map(matcher.match, (name, *name.split(",")))
            matched = {verdict.index for verdict in verdicts if isinstance(verdict, Matched)} - taken
            if len(matched) == 1:
                found[number] = matched.pop()
    return found


def normalise(text: str) -> str:
    """Return ``text`` in lower case, without a lead-in ("This is"), leading articles, accents and punctuation."""
    plain = unicodedata.normalize("NFKD", text.casefold())
    if not plain.isascii():
        plain = "".join([character for character in plain if not unicodedata.combining(character)])
    plain = _LEAD_IN.sub("", " ".join(_WORD.findall(plain))).strip()
    return _ARTICLES.sub("", plain)


def _plurals_of_name(key: str) -> frozenset[str]:
    """Return the spellings of a normalised name with its last word in the plural."""
    if not key:
        return frozenset()
    *before, last = key.split()
    return frozenset(" ".join([*before, plural]) for plural in plurals_of_word(last))


def _sorted_words(key: str) -> str:
    return " ".join(sorted(key.split()))


def _classes(spellings: Mapping[str, set[int]], names: Iterable[str]) -> list[int]:
    """Return the classes that have these spellings, each once and in the order of ``names``."""
    return list(dict.fromkeys(index for name in names for index in sorted(spellings[name])))


def _one_of(classes: Iterable[int], how: Literal["exact", "synonym", "fuzzy"]) -> Matched | Ambiguous:
    """Return a match for one class, or else ``Ambiguous``. A list is a ranking and keeps its order; a set is sorted."""
    indices = tuple(classes) if isinstance(classes, list) else tuple(sorted(classes))
    return Matched(indices[0], how) if len(indices) == 1 else Ambiguous(indices)
