"""Attack one user's update and the sums of its round, and describe what came out.

The attack tries to rebuild the user's images from the change of the first linear layer, and to guess the user's classes
from the bias of the head. ``METHOD_NOTES`` explains how a picture is judged.

The attack yields one *candidate* picture for each neuron. Each attacked ``AuditTarget`` becomes one *column* of the
audit's table of pictures, whose rows are the user's images.

The command ``fedbus audit-privacy`` and the dashboard show the same ``Audit``, with the same words.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.privacy.reconstruction import (
    REBUILT_CORRELATION,
    Finding,
    Match,
    best_matches,
    candidates,
    exceeds_chance,
    first_layer,
    raised_classes,
)
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.schemas.values import Frozen
from fedbus.data.wording import first_of, number_of

MAX_SHOWN_IMAGES = 5
"""Most images of a user that an audit shows."""
MAX_NAMED_CLASSES = 10
"""Most revealed classes that the verdict names, so that it stays one sentence."""
NO_PROOF_NOTE = "This proves nothing: a stronger attack may find more."
METHOD_NOTES = (
    "The attack reads only the recorded updates and the model's description. It gets one candidate from each neuron of "
    "the first layer. The true images only pick the closest candidate and score it, by correlation.",
    "A match is closer to the true image than random pixels get, and closer to it than to any of {strangers} of "
    f"strangers (the test set). From {REBUILT_CORRELATION} it counts as rebuilt, and below as traces. As a control, "
    "the strangers' images are scored in the same way. The mean image needs no attack.",
)


class AuditPicture(Frozen):
    """The candidate that is closest to one of the user's images."""

    correlation: float = Field(description="Pearson correlation with the true image")
    finding: Finding
    pixels: str = Field(description="uint8 [height, width, channels] as base64; empty if the picture is withheld")


class AuditImage(Frozen):
    """One of the user's true images."""

    label: str
    baseline: float = Field(description="correlation with the mean image")
    pixels: str = Field(description="uint8 [height, width, channels] as base64")


class AuditColumn(Frozen):
    """The result of the attack on an update or a sum. The counts are of all scored images, not only the shown ones."""

    title: str
    origin: str = Field(description="whether the values are recorded or computed, or why there are none")
    has_leak: bool = Field(default=False, description="whether an image was rebuilt, or traces exceed chance")
    result: str = Field(default="", description="the counts in words; empty if nothing was attacked")
    control: str = Field(default="", description="the result for the strangers' images in words")
    pictures: tuple[AuditPicture, ...] = Field(default=(), description="one for each shown image, or none")
    rebuilt: int = 0
    traces: int = 0
    correlation: float | None = Field(default=None, description="median for the user's images")
    strangers: float | None = Field(default=None, description="median for the strangers' images")
    false_alarms: int = Field(default=0, description="strangers' images that count as rebuilt or as traces")


class Audit(Frozen):
    """What an attack has found in the recorded updates of a round about one simulated user."""

    run: str
    round: int
    user: str
    is_protected: bool
    has_leak: bool = Field(description="whether something came out of what the server has in this run")
    verdict: str
    settings: tuple[tuple[str, str], ...] = Field(description="names and values of what the result depends on")
    height: int
    width: int
    channels: int
    baseline: float | None = Field(description="median correlation of the user's images with the mean image")
    images: tuple[AuditImage, ...]
    columns: tuple[AuditColumn, ...] = Field(description="the user's upload, the sum, and the sum with noise")
    labels: tuple[str, ...] | None = Field(description="classes that a plain update reveals by the head's bias")
    notes: tuple[str, ...]


@dataclass(frozen=True)
class AuditTarget:
    """An update or a sum to attack.

    Attributes:
        values: [parameters], or None if ``origin`` says why there are none.
        is_withheld: whether its pictures must not be shown, because they may show a real person's examples.
    """

    title: str
    origin: str
    values: NDArray[np.floating] | None = None
    is_withheld: bool = False


@dataclass(frozen=True)
class Evidence:
    """What an audit needs of a round. Images are uint8 [n, height, width, channels].

    Attributes:
        sources: the user's upload, the sum of the round, and the sum with noise.
        images, labels: the user's labelled images, and their class indices.
        strangers: images that no user trains on.
        rates: the sum of the learning rates of the user's steps. It bounds how far label smoothing can raise a bias.
        settings, notes: lines for the audit, to which ``audit_of`` adds its own.
    """

    run: str
    round: int
    user: str
    is_protected: bool
    manifest: ArtifactManifest
    sources: tuple[AuditTarget, AuditTarget, AuditTarget]
    images: NDArray[np.uint8]
    labels: Sequence[int]
    strangers: NDArray[np.uint8]
    rates: float
    settings: Sequence[tuple[str, str]]
    notes: Sequence[str]


def audit_of(evidence: Evidence) -> Audit:
    """Attack each source, and return the pictures, scores and verdict."""
    manifest = evidence.manifest
    images = evidence.images
    image_spec = evidence.manifest.images
    layer = first_layer(manifest)
    attacked = [_attack(source, evidence) for source in evidence.sources]
    scored = [of_user for of_user, _ in attacked if of_user]
    # A baseline compares a true image with the mean image, so it is the same for every source.
    baselines = [match.baseline for match in scored[0]] if scored else []
    shown = _best_rebuilt(scored)
    columns = [_column(source, *matches, shown) for source, matches in zip(evidence.sources, attacked, strict=True)]
    upload_source, _, _ = evidence.sources
    upload = upload_source.values
    # Training raises the bias only of classes that the user has. A masked upload shows nothing of that.
    raised = None if evidence.is_protected or upload is None else raised_classes(upload, manifest, evidence.rates)
    # The verdict is about what the server has. In a plain run, that is the upload in the first column, and the sums are
    # only computed for comparison.
    server_columns = columns if evidence.is_protected else columns[:1]
    has_pixels = any(column.has_leak for column in server_columns)
    verdict = [
        _pixels_verdict(evidence, server_columns) if layer else _NO_LAYER_VERDICT,
        _labels_verdict(evidence, raised),
    ]
    notes = list(evidence.notes)
    if layer is not None:
        if len(shown) < len(images):
            notes.insert(0, f"These are the {len(shown)} of {len(images)} images that came out best.")
        notes += [text.format(strangers=f"{len(evidence.strangers):,} images") for text in METHOD_NOTES]
    if has_pixels:
        notes.append("Other models and settings leak more or less. Where nothing came out, that proves nothing.")
    layer_text = "not a trained linear layer"
    if layer:
        neurons, pixel_values = layer.shape
        layer_text = f"{pixel_values} pixel values to {neurons} neurons"
    return Audit(
        run=evidence.run,
        round=evidence.round,
        user=evidence.user,
        is_protected=evidence.is_protected,
        has_leak=has_pixels or _are_mostly_right(raised or (), evidence.labels),
        verdict=" ".join(filter(None, [*verdict, "" if has_pixels else NO_PROOF_NOTE])),
        settings=(
            ("model", f"{manifest.name}, {manifest.trainable_count:,} trained parameters"),
            ("first layer", layer_text),
            *evidence.settings,
        ),
        height=image_spec.height,
        width=image_spec.width,
        channels=image_spec.channels,
        baseline=_median(baselines) if baselines else None,
        images=tuple(
            AuditImage(
                label=image_spec.classes[evidence.labels[index]],
                baseline=round(baselines[index], 3),
                pixels=_as_base64(images[index]),
            )
            for index in shown
        ),
        columns=tuple(columns) if layer else (),
        labels=None if raised is None else tuple(image_spec.classes[index] for index in raised),
        notes=tuple(notes),
    )


_NO_LAYER_VERDICT = (
    "No pixels came out: this attack needs a trained linear layer that takes the image, and the model has none."
)


def _attack(source: AuditTarget, evidence: Evidence) -> tuple[Sequence[Match], Sequence[Match]]:
    """Return the best match for each image of the user and of the strangers, or none if there is nothing to attack."""
    layer = first_layer(evidence.manifest)
    if layer is None or source.values is None:
        return [], []
    return best_matches(candidates(source.values, evidence.manifest, layer), evidence.images, evidence.strangers)


def _best_rebuilt(matches_by_source: Sequence[Sequence[Match]]) -> list[int]:
    """Return the indices of the images that any source reveals best, in ascending order."""
    if not matches_by_source:
        return []
    correlations = [[match.correlation for match in matches] for matches in matches_by_source]
    best_first = np.argsort(-np.max(correlations, axis=0), kind="stable")
    return sorted(best_first[:MAX_SHOWN_IMAGES].tolist())


def _are_mostly_right(guessed: Sequence[int], labels: Sequence[int]) -> bool:
    """Return whether the user has more than half of the guessed classes."""
    return 2 * len(set(guessed) & set(labels)) > len(guessed)


def _column(
    source: AuditTarget, of_user: Sequence[Match], strangers: Sequence[Match], shown: Sequence[int]
) -> AuditColumn:
    """Summarise the attack on one source. Matches with the strangers' images show how many occur by chance."""
    if not of_user:
        return AuditColumn(title=source.title, origin=source.origin)
    rebuilt, traces = (sum(match.finding == finding for match in of_user) for finding in ("rebuilt", "traces"))
    of_strangers = _median([match.correlation for match in strangers])
    false_alarms = sum(match.finding != "no match" for match in strangers)
    has_leak = rebuilt > 0 or exceeds_chance(traces, len(of_user), false_alarms, len(strangers))
    traces_text = f", traces of {traces}" if traces else ""
    if traces and not has_leak:
        traces_text += " (may be chance)"
    return AuditColumn(
        title=source.title,
        origin=source.origin,
        has_leak=has_leak,
        result=f"{rebuilt} of {len(of_user)} rebuilt{traces_text}",
        control=f"median of strangers: {of_strangers:.2f}; {false_alarms} of {len(strangers):,} match",
        pictures=tuple(
            AuditPicture(
                correlation=round(of_user[index].correlation, 3),
                finding=of_user[index].finding,
                pixels="" if source.is_withheld else _as_base64(of_user[index].picture),
            )
            for index in shown
        ),
        rebuilt=rebuilt,
        traces=traces,
        correlation=_median([match.correlation for match in of_user]),
        strangers=of_strangers,
        false_alarms=false_alarms,
    )


def _pixels_verdict(evidence: Evidence, seen: Sequence[AuditColumn]) -> str:
    """Describe the worst of the columns that the server has in this run."""
    worst = max(seen, key=lambda column: (column.has_leak, column.rebuilt, column.traces))
    images = number_of(len(evidence.images), "images", commas=False)
    source = worst.title.removeprefix("From ")
    if worst.rebuilt:
        return f"The attack rebuilt {worst.rebuilt} of the user's {images} from {source}."
    if worst.has_leak:
        return f"The attack rebuilt no image, but found traces of {worst.traces} of the user's {images} in {source}."
    return f"The attack could not rebuild the user's {images} from the recorded updates, and found no clear traces."


def _labels_verdict(evidence: Evidence, raised: Sequence[int] | None) -> str:
    """Describe how well the classes with a ``raised`` bias match the user's true ones."""
    if not raised:
        return ""
    names = first_of([evidence.manifest.model.classes[index] for index in raised], MAX_NAMED_CLASSES)
    right = len({*raised} & {*evidence.labels})
    classes = len({*evidence.labels})
    if right < len(raised):
        return f"The head's bias suggests the classes {names}. The user has {right} of them."
    return f"The head's bias reveals {right} of the user's {number_of(classes, 'classes')}: {names}."


def _median(values: Sequence[float]) -> float:
    return round(float(np.median(values)), 3)


def _as_base64(picture: NDArray[np.uint8]) -> str:
    return base64.b64encode(picture.tobytes()).decode()
