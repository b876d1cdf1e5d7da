"""Write the text that stands for each class of a text classifier until the class has examples.

A sentence encoder turns these texts into the first weights of a new head. So a model can tell `lost_card` from
`card_arrival` before any training.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.data.class_names import as_given

DESCRIPTIONS_KEY = "descriptions"
"""Key of the descriptions by class name in `ArtifactManifest.base`."""


def class_texts(manifest: ArtifactManifest) -> tuple[str, ...]:
    """Return a text for each class, in the order of the logits. Return none unless the model classifies texts."""
    if not isinstance(manifest.model, TextClassifierSpec):
        return ()
    return texts_for(manifest.model.classes, class_descriptions(manifest))


def class_descriptions(manifest: ArtifactManifest) -> dict[str, str]:
    """Return the operator's descriptions by class name. A model for photos carries them for its labeller."""
    descriptions = manifest.base.get(DESCRIPTIONS_KEY)
    if not isinstance(descriptions, dict):
        return {}
    return {name: str(text) for name, text in descriptions.items() if text}


def texts_for(classes: Sequence[str], descriptions: Mapping[str, object]) -> tuple[str, ...]:
    """Return each name as words, followed by its description if it has one."""
    texts = []
    # Classes of the same name were made unique by an index, as in "crane (134)". `as_given` removes it again.
    for name in as_given(classes):
        words = as_words(name)
        description = descriptions.get(name)
        texts.append(f"{words}: {description}" if description else words)
    return tuple(texts)


def as_words(name: str) -> str:
    """Return `card arrival` for `card_arrival` and `cardArrival`. Encoders know words better than identifiers."""
    letters = [f" {letter}" if _starts_word(name, index) else letter for index, letter in enumerate(name)]
    words = "".join(letters).replace("_", " ").split()
    is_identifier = len(words) > 1 and " " not in name
    if not is_identifier:
        return name.replace("_", " ").strip() or name
    if name.isupper():
        return " ".join(words).lower()
    # Abbreviations keep their capitals.
    return " ".join(word.lower() if word.istitle() else word for word in words)


def _starts_word(name: str, index: int) -> bool:
    """Return whether a capital begins a further word, as in `lostCard` and `ATMFee`, but not in `iPhone` or `PDFs`."""
    if index < 2 or not name[index].isupper():
        return False
    following = name[index + 1 : index + 3]
    has_small_letters = len(following) == 2 and all(map(str.islower, following))
    # A word begins after a small letter. After an abbreviation or a digit, two small letters must follow, because a
    # single one may be a plural.
    return name[index - 1].islower() or (name[index - 1].isalnum() and has_small_letters)
