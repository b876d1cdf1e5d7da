"""Label a prepared dataset with a provider, without a run."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from fedbus.agents.core.labels.errors import LabelsFileError
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.errors import NothingLabelledError
from fedbus.agents.labeller.label_images import label_images
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.data.dataset import load_dataset
from fedbus.data.relabel import write_labels


async def label_dataset(
    folder: Path,
    spec: LabellingSpec,
    settings: LabellerSettings,
    *,
    progress: Callable[[int, int], None] = lambda done, total: None,
    drop_unlabelled: bool = False,
) -> int:
    """Label all images of a dataset, write the labels into its manifest, and return how many images got one.

    Args:
        folder: folder of the dataset.
        spec: the provider of the labels, and its settings. With ``truth``, the images keep their labels.
        settings: the labeller's settings on this machine.
        progress: called with the number of finished images, and that of all.
        drop_unlabelled: remove the images without a label from the dataset. An evaluation needs labels for all.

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
    done, total = 0, len(dataset)

    def advance(answered: int) -> None:
        nonlocal done
        done += answered
        progress(done, total)

    entries = dataset.manifest.images
    if spec.provider == "truth":
        labels = {entry.id: entry.label for entry in entries if entry.label is not None}
    else:
        images = {entry.id: image for entry, image in zip(entries, dataset.images, strict=True)}
        labels = (await label_images(images, dataset.classes, spec, settings, on_answers=advance)).matched
    if not labels:
        raise NothingLabelledError(f"no image of {folder} got a label", hint=why_unlabelled(spec, settings))
    write_labels(dataset, labels, dataset.classes, drop_unlabelled=drop_unlabelled)
    if done < total:
        progress(total, total)
    return len(labels)


def why_unlabelled(spec: LabellingSpec, settings: LabellerSettings) -> str:
    """Return why an image classifier leaves images without a label, or an empty text for other providers."""
    if spec.provider != "model":
        return ""
    return (
        f"{spec.model} labels only what it is at least {100 * settings.min_probability:g}% sure of; "
        "FEDBUS_LABELLER_MIN_PROBABILITY=0 labels all"
    )
