"""Suggest the commands to run after ``fedbus data prepare``."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path

from fedbus.cli.shared.data_messages import print_line
from fedbus.data.class_names import labels_in
from fedbus.data.dataset import USERS
from fedbus.data.preparing.options import Preparation, options_of
from fedbus.data.split_defaults import HELD_OUT_SHARE
from fedbus.preparing.datasets.folder import PreparedData
from fedbus.preparing.models.pretrained import DEFAULT_MODEL

SUGGESTED_FOLDER = "vit-head"
"""Artifact folder in the suggested commands."""


def suggest_training(request: Preparation, prepared: PreparedData) -> None:
    """Print the command that trains on a dataset.

    If no examples are held out, a command that prepares the data again comes first.

    No training is suggested for data without labels, with fewer than two classes, or with windows of running text for
    a language model.
    """
    manifest = prepared.manifests[0]
    has_held_out = len(prepared.folders) > 1
    is_trainable = len(manifest.classes) > 1 and not manifest.has_windows and labels_in(manifest.entries)
    if not is_trainable:
        return
    if not has_held_out:
        print_line("To train on these data, hold out a test set:")
        print_line(f"  {prepare_command(replace(request, held_out=HELD_OUT_SHARE))}")
    else:
        print_line("To train on these data:")
    print_line(f"  {shlex.join(['fedbus', 'demo', '--data', str(request.out / USERS)])}")


def suggest_build(request: Preparation, dataset: Path) -> None:
    """Print the commands that build a large model for the classes of images, and prepare the images for it."""
    users = shlex.quote(str(dataset))
    print_line("To train a large model instead, build it for these classes, and prepare the images again for it:")
    print_line(f"  fedbus artifacts build --model {DEFAULT_MODEL} --train head --labels {users} -o {SUGGESTED_FOLDER}")
    print_line(f"  {prepare_command(replace(request, model=Path(SUGGESTED_FOLDER)))}")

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
