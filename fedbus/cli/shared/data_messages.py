"""Tell the user what a prepared dataset contains, and what was skipped."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from fedbus.cli.shared.console import console, print_warnings
from fedbus.data.dataset import DatasetManifest
from fedbus.data.file_access import SHOWN_PATH
from fedbus.data.wording import OTHER_DATA, and_more, number_of, printable, short, some_of
from fedbus.preparing.datasets.folder import PreparedData

SHOWN_NAMES = 10
"""Maximum number of names or skipped files that a message lists."""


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
    unlabelled = [entry.source for entry in manifest.entries if entry.label is None]
    labelled = len(manifest.entries) - len(unlabelled)
    size = f"{out}: {len(manifest.entries)} {manifest.form}"
    if not with_labels:
        print_line(size)
    elif manifest.continuous_label:
        print_line(f"{size}, each with a regression target")
    elif manifest.classes:
        # A short list of classes reveals misspelt ones.
        named = f": {some_of(manifest.classes)}" if len(manifest.classes) <= SHOWN_NAMES else ""
        share = "all" if not unlabelled else labelled or "none"
        class_count = number_of(len(manifest.classes), "classes", commas=False)
        print_line(f"{size}, {share} labelled with one of {class_count}{named}")
    else:
        print_line(f"{size}, without labels. To add labels, use a folder for each class, or a labeller for the run.")
        print_line(f"  If a table or the names of the files have the labels, see {OTHER_DATA}.")
        if manifest.skipped:
            print_line(f"  If the skipped files have masks or other labels, see {OTHER_DATA}.")
    # List what is missing only if that can be a mistake. A dataset without any label is meant for a labeller. The
    # classes of a regression target are only its rounded values, which need not all occur.
    if with_labels and labelled and not manifest.continuous_label:
        print_names("  without a label:", unlabelled)
        seen = {entry.label for entry in manifest.entries}
        print_names("  no example of:", [name for name in manifest.classes if name not in seen])
    for skipped in manifest.skipped[:SHOWN_NAMES]:
        print_line(f"  skipped {short(skipped.source, SHOWN_PATH)}: {skipped.reason}")
    if rest := and_more(manifest.skipped, SHOWN_NAMES):
        print_line(f"  {rest}; the manifest lists all")


def print_prepared(prepared: PreparedData) -> None:
    """Print the datasets that were written, the notes on them, and the findings of their check."""
    for manifest, folder in zip(prepared.manifests, prepared.folders, strict=True):
        print_summary(manifest, folder)
    for note in prepared.notes:
        print_line(note)

    users_manifest = prepared.manifests[0]
    print_warnings(users_manifest.findings)
