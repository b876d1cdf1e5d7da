"""Tell the user about a prepared dataset: what it contains, what was skipped, and which command comes next.

``fedbus data prepare`` and the commands that prepare raw data on their way print these. A ``Preparation`` is the
request, and ``PreparedData`` its result: the users' dataset and, if some examples are held out, a second one.

``manifest.images`` lists the examples of any kind. A *quantity* is a numeric label, as in a regression.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.runtime.run_control.prepared_data import PreparedData
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.agents.tools.cli.console import console, print_warnings
from fedbus.data.class_names import labels_in
from fedbus.data.dataset import USERS, DatasetManifest
from fedbus.data.image_format import ImageFormat
from fedbus.data.preparing.options import HELD_OUT_SHARE, Preparation, options_of
from fedbus.data.wording import OTHER_DATA, printable, some_of

SHOWN_NAMES = 10
"""Maximum number of names or skipped files that a message lists."""
SUGGESTED_FOLDER = "vit-head"
"""Artifact folder in the suggested commands."""


def print_line(text: str) -> None:
    """Print a line, with control characters in file names escaped."""
    console.print(printable(text), soft_wrap=True)


def print_names(heading: str, names: Sequence[str]) -> None:
    """Print the first ``SHOWN_NAMES`` names after a heading, or nothing if there are no names."""
    if names:
        print_line(f"{heading} {some_of(names, SHOWN_NAMES)}")


def print_summary(manifest: DatasetManifest, out: Path, *, with_labels: bool = True) -> None:
    """Print the size of a dataset, its unlabelled examples, its empty classes, and the files that were skipped.

    ``with_labels`` is false if the dataset gets its labels later.
    """
    unlabelled = [entry.source for entry in manifest.images if entry.label is None]
    labelled = len(manifest.images) - len(unlabelled)
    size = f"{out}: {len(manifest.images)} {manifest.form}"
    if not with_labels:
        print_line(size)
    elif manifest.quantity:
        print_line(f"{size}, each with a quantity")
    elif manifest.classes:
        # A short list of classes reveals misspelt ones.
        named = f": {some_of(manifest.classes)}" if len(manifest.classes) <= SHOWN_NAMES else ""
        share = "all" if not unlabelled else labelled or "none"
        print_line(f"{size}, {share} labelled with one of {number_of(len(manifest.classes), 'classes')}{named}")
    else:
        print_line(f"{size}, without labels. To add labels, use a folder for each class, or a labeller for the run.")
        print_line(f"  If a table or the names of the files have the labels, see {OTHER_DATA}.")
        if manifest.skipped:
            print_line(f"  If the skipped files have masks or other labels, see {OTHER_DATA}.")
    # List what is missing only if that can be a mistake. A dataset without any label is meant for a labeller. The
    # classes of a quantity are only its rounded values, which need not all occur.
    if with_labels and labelled and not manifest.quantity:
        print_names("  without a label:", unlabelled)
        seen = {entry.label for entry in manifest.images}
        print_names("  no example of:", [name for name in manifest.classes if name not in seen])
    for skipped in manifest.skipped[:SHOWN_NAMES]:
        print_line(f"  skipped {skipped.source}: {skipped.reason}")
    if len(manifest.skipped) > SHOWN_NAMES:
        print_line(f"  and {len(manifest.skipped) - SHOWN_NAMES} more; the manifest lists all")


def print_prepared(prepared: PreparedData) -> None:
    """Print the datasets that were written, the notes on them, and the findings of their check."""
    for manifest, folder in zip(prepared.manifests, prepared.folders, strict=True):
        print_summary(manifest, folder)
    for note in prepared.notes:
        print_line(note)

    users_manifest = prepared.manifests[0]
    print_warnings(users_manifest.findings)


def suggest_training(request: Preparation, prepared: PreparedData) -> None:
    """Print the command that trains on a dataset.

    A command that prepares the data again comes first in two cases: no examples are held out, or the images lost
    colours or pixels that a new model could use. In the second case, ``prepared.suitable`` is the larger format.

    No training is suggested for data without labels, with fewer than two classes, or with windows of running text for
    a language model.
    """
    manifest = prepared.manifests[0]
    suitable = prepared.suitable
    has_held_out = len(prepared.folders) > 1
    is_trainable = len(manifest.classes) > 1 and not manifest.has_windows and labels_in(manifest.images)
    if suitable is not None and manifest.image is not None:
        print_line(
            f"These images were reduced to {_described(manifest.image)}, as the default model takes them. To keep "
            f"{_described(suitable)} for a new model:"
        )
        held_out = request.held_out or None
        if held_out is None and is_trainable and not has_held_out:
            held_out = HELD_OUT_SHARE
        print_line(f"  {prepare_command(replace(request, held_out=held_out, for_new_model=True))}")
    if not is_trainable:
        return
    if suitable is not None:
        print_line("Then train on them:")
    elif not has_held_out:
        print_line("To train on these data, hold out examples for the evaluation:")
        print_line(f"  {prepare_command(replace(request, held_out=HELD_OUT_SHARE))}")
    else:
        print_line("To train on these data:")
    print_line(f"  {shlex.join(['fedbus', 'demo', '--data', str(request.out / USERS)])}")


def _described(image: ImageFormat) -> str:
    return f"{image.width} x {image.height} {'grey pixels' if image.channels == 1 else 'pixels in colour'}"


def suggest_build(request: Preparation, dataset: Path) -> None:
    """Print the commands that build a large model for the classes of images, and prepare the images for it."""
    users = shlex.quote(str(dataset))
    print_line("To train a large model instead, build it for these classes, and prepare the images again for it:")
    print_line(f"  fedbus artifacts build --model {DEFAULT_MODEL} --train head --labels {users} -o {SUGGESTED_FOLDER}")
    print_line(f"  {prepare_command(replace(request, model=Path(SUGGESTED_FOLDER), for_new_model=False))}")

    # The users' dataset is a subfolder of `out` only if examples are held out, which the demo needs.
    if request.out != dataset:
        print_line(f"  fedbus demo --data {users} --artifacts {SUGGESTED_FOLDER}")


def prepare_command(request: Preparation) -> str:
    """Return the command line of a preparation, with all options that do not have their default."""
    command = ["fedbus", "data", "prepare", str(request.source), "-o", str(request.out)]
    for name, option in options_of(Preparation).items():
        value = getattr(request, name)
        if name == "out" or value == option.default:
            continue
        if isinstance(value, bool):
            command.append(option.flag if value else f"--no-{option.flag[2:]}")
        elif option.is_repeated:
            for entry in value:
                command += [option.flag, str(entry)]
        else:
            command += [option.flag, str(value)]
    return shlex.join(command)
