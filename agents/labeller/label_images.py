"""Label images or a prepared dataset without a run."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.errors import LabelsFileError, NothingLabelledError, own_labeller_needed
from fedbus.agents.core.labels.label_file import LabelFile, SetAside, match_raw_labels
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.labels.scoring import score_labeller
from fedbus.agents.core.labels.sources import Images, image_digest
from fedbus.agents.core.schemas.run_config import OWN_LABELLER, LabellingSpec
from fedbus.agents.labeller.command_context import FOR_DATA_LABELS
from fedbus.agents.labeller.providers import model_labeller, read_recorded
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.data.dataset import StoredImages, load_dataset, write_labels
from fedbus.data.labeller_score import LabellerScore

GROUP_BYTES = 128 << 20
"""Most bytes of images that a labeller gets at once. Cores or requests are idle at the end of each such group."""


async def label_images(
    images: Mapping[str, NDArray[np.uint8]],
    classes: Sequence[str],
    spec: LabellingSpec,
    settings: LabellerSettings,
    *,
    on_labelled: Callable[[int], None] = lambda _: None,
    descriptions: Mapping[str, str] | None = None,
) -> LabelFile:
    """Get the labels of images, given by id, from the provider, and match them to the classes.

    Images without a usable raw label are in ``LabelFile.rejected``. ``on_labelled`` is called with the number of images
    in a request or batch when their raw labels are final. ``descriptions`` explains some of the classes, by name.

    Raises:
        LabellingError: the provider lacks its key, model or file, or does not fit the images, or the cost reaches its
            limit.
        ApiUnavailableError: the API does not answer. The cache keeps all raw labels so far.
    """
    in_order = await _raw_labels(list(images.values()), classes, spec, settings, on_labelled, descriptions or {})
    file = _matched(dict(zip(images, in_order, strict=True)), classes, settings)
    file.images = {id_: image_digest(image) for id_, image in images.items()}
    return file


def _matched(raw_labels: Mapping[str, RawLabel], classes: Sequence[str], settings: LabellerSettings) -> LabelFile:
    texts = {id_: raw_label.text for id_, raw_label in raw_labels.items() if not raw_label.failure}
    file = match_raw_labels(texts, classes, threshold=settings.match_threshold)
    for id_, raw_label in raw_labels.items():
        if raw_label.failure:
            file.rejected[id_] = SetAside(answer=None, reason=raw_label.failure, candidates=[])
    return file


async def _raw_labels(
    images: Images,
    classes: Sequence[str],
    spec: LabellingSpec,
    settings: LabellerSettings,
    on_labelled: Callable[[int], None],
    descriptions: Mapping[str, str],
) -> list[RawLabel]:
    """Return the provider's raw label for each image, in the order of the images."""
    if spec.provider == OWN_LABELLER:
        raise own_labeller_needed()
    if spec.provider == "recorded":
        return read_recorded(settings.labels_file).about(images, f"the {len(images)} images")
    if spec.provider == "model":
        async with model_labeller(classes, spec, settings, on_labelled, descriptions=descriptions) as classifier:
            return await raw_labels_in_groups(classifier.raw_labels, images)
    # Imported here, because the client of the API takes a second to import.
    from fedbus.agents.labeller.openai_provider import batch_labeller

    command = replace(FOR_DATA_LABELS, on_labelled=on_labelled)
    async with batch_labeller(classes, spec, settings, command, descriptions=descriptions) as labeller:
        return await raw_labels_in_groups(labeller.raw_labels, images)


async def raw_labels_in_groups(ask: Callable[[Images], Awaitable[list[RawLabel]]], images: Images) -> list[RawLabel]:
    """Return the raw labels of any number of images. A labeller holds in memory all that it is asked about at once."""
    step = max(1, GROUP_BYTES // images[0].nbytes) if len(images) else 1
    raw_labels = []
    for start in range(0, len(images), step):
        raw_labels += await ask(images[start : start + step])
    return raw_labels


async def label_dataset(
    folder: Path,
    spec: LabellingSpec,
    settings: LabellerSettings,
    *,
    progress: Callable[[int, int], None] = lambda done, total: None,
    drop_unlabelled: bool = False,
    descriptions: Mapping[str, str] | None = None,
) -> int:
    """Label all images of a dataset, write the labels into its manifest, and return how many images got one.

    Args:
        folder: folder of the dataset.
        spec: the provider of the labels, and its settings. With ``truth``, the images keep their labels.
        settings: the labeller's settings on this machine.
        progress: called with the number of finished images, and that of all.
        drop_unlabelled: remove the images without a label from the dataset. An evaluation needs labels for all.
        descriptions: see ``label_images``.

    Raises:
        DatasetError: the dataset is missing or damaged, or has no images.
        LabelsFileError: the dataset has no classes.
        NothingLabelledError: no image got a label. The dataset keeps its labels.
        LabellingError: see ``label_images``.
        ApiUnavailableError: see ``label_images``.
    """
    dataset = load_dataset(folder)
    if not dataset.classes:
        raise LabelsFileError(f"{folder} has no classes", hint="prepare it with --artifacts, which have class names")
    entries = dataset.manifest.entries
    with _counting(len(entries), spec, progress) as advance:
        if spec.provider == "truth":
            labels = {entry.id: entry.label for entry in entries if entry.label is not None}
        else:
            images = StoredImages(dataset)
            in_order = await _raw_labels(images, dataset.classes, spec, settings, advance, descriptions or {})
            raw_labels = {entry.id: raw_label for entry, raw_label in zip(entries, in_order, strict=True)}
            labels = _matched(raw_labels, dataset.classes, settings).matched
    if not labels:
        raise NothingLabelledError(f"no image of {folder} got a label", hint=why_unlabelled(spec, settings))
    write_labels(dataset, labels, dataset.classes, drop_unlabelled=drop_unlabelled)
    return len(labels)


async def measure_labeller(
    folder: Path,
    truth: Mapping[str, str],
    spec: LabellingSpec,
    settings: LabellerSettings,
    *,
    progress: Callable[[int, int], None] = lambda done, total: None,
    descriptions: Mapping[str, str] | None = None,
) -> LabellerScore:
    """Give a dataset's images their true classes, by id, and store and return how well the labeller finds these.

    Images without a true class are removed, and the labeller does not see them. Raise as ``label_dataset``.
    """
    dataset = load_dataset(folder)
    indices = {entry.id: index for index, entry in enumerate(dataset.manifest.entries) if entry.id in truth}
    images = StoredImages(dataset, list(indices.values()))
    with _counting(len(images), spec, progress) as advance:
        in_order = await _raw_labels(images, dataset.classes, spec, settings, advance, descriptions or {})
    raw_labels = dict(zip(indices, in_order, strict=True))
    # An unsure classifier fails with "unknown", but still names its best guess.
    texts = {id_: raw_label.text for id_, raw_label in raw_labels.items() if raw_label.failure in ("", "unknown")}
    guesses = match_raw_labels(texts, dataset.classes, threshold=settings.match_threshold).matched
    labels = {id_: guess for id_, guess in guesses.items() if not raw_labels[id_].failure}
    if not labels:
        raise NothingLabelledError(f"no image of {folder} got a label", hint=why_unlabelled(spec, settings))
    score = score_labeller(spec, truth, guesses=guesses, labels=labels)
    write_labels(dataset, truth, dataset.classes, drop_unlabelled=True, labeller_score=score)
    return score


@contextmanager
def _counting(total: int, spec: LabellingSpec, progress: Callable[[int, int], None]) -> Iterator[Callable[[int], None]]:
    """Yield a function that adds a number of raw labels to the progress."""
    done = 0

    def advance(labelled: int) -> None:
        nonlocal done
        done += labelled
        progress(done, total)

    if spec.provider == "openai":
        # Show the progress bar at once, because the API's first reply can take long.
        progress(0, total)
    yield advance
    # Not every provider reports its progress, so complete it here.
    if done < total:
        progress(total, total)


def why_unlabelled(spec: LabellingSpec, settings: LabellerSettings) -> str:
    """Return why an image classifier leaves images without a label, or an empty text for other providers."""
    if spec.provider != "model":
        return ""
    return (
        f"{spec.model} labels only what it is at least {100 * settings.min_probability_of(spec.model):g}% sure of; "
        "FEDBUS_LABELLER_MIN_PROBABILITY=0 labels all"
    )
