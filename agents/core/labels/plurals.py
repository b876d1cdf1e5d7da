"""Form the English plurals of a word, so that a raw label can match a class name in either number."""

from __future__ import annotations

_IRREGULAR_PLURALS = {
    "man": "men",
    "mouse": "mice",
    "goose": "geese",
    "tooth": "teeth",
    "foot": "feet",
    "child": "children",
}
"""Irregular endings, also of longer words, such as "fireman" and "firemen"."""
_TO_VES = ("wolf", "elf", "calf", "half", "leaf", "loaf", "knife", "wife", "life", "scarf", "dwarf", "hoof", "thief")
"""Endings whose "f" or "fe" becomes "ves"."""
_IRREGULAR_WORDS = {"ox": "oxen", "axis": "axes"}
"""Irregular plurals of whole words only: "box" ends with "ox", but is regular."""
_VOWELS = "aeiou"
PLURAL_ONLY = frozenset(
    (
        *("arms", "boxers", "brains", "briefs", "customs", "eyeglasses", "glasses", "goods", "greens", "grounds"),
        *("looks", "manners", "means", "news", "premises", "savings", "shorts", "spectacles", "spirits", "tights"),
        *("trunks", "wits", "works"),
    )
)
"""Words with another meaning than the plural of their singular, such as "glasses" for reading."""


def plurals_of_word(word: str) -> frozenset[str]:
    """Return the possible spellings of the plural of a lower-case noun."""
    spellings = {_IRREGULAR_WORDS[word]} if word in _IRREGULAR_WORDS else set()
    if word.endswith(("s", "x", "z", "ch", "sh")):
        spellings.add(f"{word}es")
    elif word.endswith("y") and word[-2:-1] not in _VOWELS:
        spellings.add(f"{word[:-1]}ies")
    else:
        spellings.add(f"{word}s")
    if word.endswith("o"):
        spellings.add(f"{word}es")
    if word.endswith("us") and len(word) > 4:
        spellings.add(f"{word[:-2]}i")
    if word.endswith(_TO_VES):
        spellings.add(f"{word.removesuffix('e')[:-1]}ves")
    spellings |= {
        word.removesuffix(singular) + plural
        for singular, plural in _IRREGULAR_PLURALS.items()
        if word.endswith(singular)
    }
    return frozenset(spellings)
