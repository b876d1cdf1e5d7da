"""The label file of a dataset: a class for each image, or the reason why it has none.

``fedbus data labels review`` sets classes by hand. In this module, such classes are called "settled".
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Literal

from pydantic import BaseModel, ConfigDict

from fedbus.agents.core.labels.errors import LabelsFileError
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.labels.matching import Ambiguous, LabelMatcher, Matched, Rejected
from fedbus.bus.formats import StoredFormat
from fedbus.data.class_names import ClassNames, as_given

LABEL_FILE_FORMAT = StoredFormat("the label file", 1)
MOST_SUGGESTED = 1_000
"""Most different rejected raw labels that get candidates. A person would not review more in a terminal."""


class SetAside(BaseModel):
    """An image without a class.

    Attributes:
        answer: the raw label, if any.
        reason: ``unknown``: the labeller could not tell; ``not_a_class``: the raw label matches no class;
            ``ambiguous``: it matches several classes; ``refused``: the labeller declined to answer; ``failed``: there
            is no usable raw label.
        candidates: the classes that the raw label may mean.
    """

    model_config = ConfigDict(extra="forbid")

    answer: str | None
    reason: Literal["unknown", "not_a_class", "ambiguous", "refused", "failed"]
    candidates: list[str]


class LabelFile(BaseModel):
    """The labels of a dataset, by image id.

    Attributes:
        version: the number of the format. Unnumbered files have the same fields.
        matched: the class of each labelled image.
        ambiguous: images whose raw label fits several classes.
        rejected: images without a raw label that fits a class.
        images: the SHA-256 of the pixels for each id, if known. A labeller that takes its labels from this file
            finds an image by it.
        settled: the ids whose class was chosen by hand, or None if the file does not record this.
    """

    model_config = ConfigDict(extra="forbid")

    version: Literal[1] = 1
    matched: dict[str, str]
    ambiguous: dict[str, SetAside]
    rejected: dict[str, SetAside]
    classes: ClassNames
    images: dict[str, str] = {}
    settled: list[str] | None = None

    @property
    def set_aside(self) -> dict[str, SetAside]:
        """All images without a class. Those with ambiguous raw labels come first."""
        return {**self.ambiguous, **self.rejected}

    def by_image(self) -> dict[str, RawLabel]:
        """Return the raw label of each image, by the SHA-256 of its pixels, or by its id if that is not known.

        Raises:
            LabelsFileError: equal images have different labels.
        """
        raw_labels: dict[str, RawLabel] = {}
        for id_, name in self.matched.items():
            digest = self.images.get(id_, id_)
            if raw_labels.setdefault(digest, RawLabel(name)).text != name:
                raise LabelsFileError(
                    f"image {id_!r} is {name!r}, and an equal one is {raw_labels[digest].text!r}",
                    hint="choose one with: fedbus data labels review FILE --set ID=CLASS",
                )
        for id_, unmatched in self.set_aside.items():
            raw_labels.setdefault(self.images.get(id_, id_), RawLabel(unmatched.answer, unmatched.reason))
        return raw_labels

    def settle(self, id_: str, class_name: str) -> None:
        """Set the class that was chosen by hand for an image, and for all images with the same pixels.

        Raises:
            LabelsFileError: the file has no such image, or the name does not match exactly one class. A name that is
                only similar to that of a class does not match here.
        """
        if not any(id_ in section for section in (self.matched, self.ambiguous, self.rejected)):
            raise LabelsFileError(f"the file has no image {id_!r}")
        verdict = LabelMatcher(self.classes).match(class_name)
        if not isinstance(verdict, Matched) or verdict.how == "fuzzy":
            # If classes share a name, a number tells them apart, as in "crane (134)". The hint lists all of them.
            names = zip(self.classes, as_given(self.classes), strict=True)
            same_name = [unique for unique, plain in names if plain == class_name]
            hint = f"choose {' or '.join(same_name)}" if same_name else ""
            raise LabelsFileError(f"{class_name!r} is not one of the {len(self.classes)} classes", hint=hint)
        digest = self.images.get(id_)
        equal = [id_, *(other for other, other_digest in self.images.items() if other_digest == digest)]
        for same in equal:
            self.ambiguous.pop(same, None)
            self.rejected.pop(same, None)
            self.matched[same] = self.classes[verdict.index]
        if self.settled is not None:
            self.settled = list(dict.fromkeys([*self.settled, *equal]))

    def check_replaceable(self, ids: Collection[str], images: Mapping[str, str], classes: Collection[str]) -> None:
        """Check that a new file with these images and classes can replace this one without losing settled classes.

        Args:
            ids: the images of the new file.
            images: the digests of their pixels, as far as they are known.
            classes: the classes of the new file.

        Raises:
            LabelsFileError: a settled class would be lost.
        """
        kept = set(self._fitting(ids, images, classes))
        settled = self.settled or ()
        lost = [id_ for id_ in settled if id_ not in kept]
        if lost:
            raise LabelsFileError(
                f"labels chosen by hand would be lost, {len(lost)} in all, such as that of {lost[0]!r}: the new file "
                "has other images or classes",
                hint="write to another file with -o, or move this one away",
            )

    def keep_settled(self, earlier: LabelFile) -> int:
        """Take over the settled classes of an earlier file, and return the number of images that have one now."""
        ids = dict.fromkeys([*self.matched, *self.set_aside])
        kept = earlier._fitting(ids, self.images, self.classes)
        # Images with the same pixels get the same class, and the new file may have more of them.
        by_digest = {self.images.get(id_, id_): earlier.matched[id_] for id_ in kept}
        self.settled = [id_ for id_ in ids if self.images.get(id_, id_) in by_digest]
        for id_ in self.settled:
            self.ambiguous.pop(id_, None)
            self.rejected.pop(id_, None)
            self.matched[id_] = by_digest[self.images.get(id_, id_)]
        return len(self.settled)

    def _fitting(self, ids: Collection[str], images: Mapping[str, str], classes: Collection[str]) -> list[str]:
        """Return the settled images whose class is valid in a file about these images and classes."""
        known_ids = set(ids)
        known_classes = set(classes)

        def fits(id_: str) -> bool:
            digest = self.images.get(id_)
            # An id stands for the same image unless both files know its digest and the two differ.
            is_same = digest is None or images.get(id_, digest) == digest
            return is_same and id_ in known_ids and self.matched.get(id_) in known_classes

        return list(filter(fits, self.settled or ()))


def raw_labels_of(ids: Sequence[str], raw_labels: Mapping[str, str | None]) -> dict[str, str | None]:
    """Return the raw label of each of these images, or None if there is none.

    Raises:
        LabelsFileError: all raw labels are about other images.
    """
    if raw_labels and raw_labels.keys().isdisjoint(ids):
        raise LabelsFileError(
            f"the dataset has none of the {len(raw_labels)} images that the answers are about, "
            f"such as {min(raw_labels)!r}",
            hint="name the dataset that the answers belong to",
        )
    return {id_: raw_labels.get(id_) for id_ in ids}


def match_raw_labels(raw_labels: Mapping[str, str | None], classes: Sequence[str], *, threshold: float) -> LabelFile:
    """Match raw labels, given by image id, to the classes.

    A raw label with another spelling matches if its similarity, from 0 to 100, is at least ``threshold``.
    """
    matcher = LabelMatcher(classes, threshold=threshold)
    verdicts = {}
    rejections = 0
    for raw_label in dict.fromkeys(raw_labels.values()):
        verdicts[raw_label] = matcher.match(raw_label, suggests=rejections < MOST_SUGGESTED)
        rejections += isinstance(verdicts[raw_label], Rejected)
    file = LabelFile(matched={}, ambiguous={}, rejected={}, classes=tuple(classes), settled=[])
    set_aside: dict[str | None, SetAside] = {}
    for id_, raw_label in raw_labels.items():
        verdict = verdicts[raw_label]
        if isinstance(verdict, Matched):
            file.matched[id_] = classes[verdict.index]
            continue
        if raw_label not in set_aside:
            candidates = [classes[index] for index in verdict.candidates]
            set_aside[raw_label] = SetAside(answer=raw_label, reason=verdict.reason, candidates=candidates)
        section = file.ambiguous if isinstance(verdict, Ambiguous) else file.rejected
        section[id_] = set_aside[raw_label]
    return file
