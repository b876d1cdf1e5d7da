"""Get photos for the main job, and run ``fedbus demo`` on them. Options that this program does not know go there."""

from __future__ import annotations

import argparse
import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path

from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.agents.core.schemas.spelling import as_options
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.model_input import read_model_input
from fedbus.bus.errors import FedbusError
from fedbus.tools.cli.shared.console import console, errors, escape_unprintable
from fedbus.tools.cli.shared.interruption import INTERRUPTED
from fedbus.tools.run_control.data_defaults import DEFAULT_EXAMPLES, DEFAULT_USERS
from fedbus.tools.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.tools.scenario.own_photos import JobSize, own_photos
from fedbus.tools.scenario.photos import TEACHER, example_photos
from fedbus.tools.starting.given_classes import given_classes

MOST_EXAMPLES = 1_000


def demo_arguments(words: Sequence[str]) -> list[str]:
    """Get the photos that this program's arguments ask for, and return the arguments of ``fedbus``."""
    given, further = _parse(words)
    size = _size(given)
    model = given.model
    labeller = given.labeller
    # With own classes, the demo has defaults for both.
    if not given.classes:
        model = model or DEFAULT_MODEL
        teacher = CONVNEXT if given.from_folder else TEACHER
        labeller = labeller or f"model:{teacher}"
    if labeller == "openai":
        check_provider(labeller, LabellerSettings())
    if given.from_folder:
        classes = given_classes(given.classes, Path()).names if given.classes else _classes_of(model)
        photos, size = own_photos(Path(given.from_folder), size, classes, are_own_classes=bool(given.classes))
    elif given.classes:
        raise WrongUsageError("your own classes need your own photos", hint="add PHOTOS=folder")
    else:
        photos = example_photos(size.trained + size.held_out)

    command = ["demo", "--model", model] if model else ["demo"]
    command += ["--data", str(photos)]
    if labeller:
        command += ["--labeller", labeller]
    for entry in given.classes:
        command += ["--classes", entry]
    if size.users:
        command += ["--users", str(size.users)]
    if given.examples:
        command += ["--examples", str(given.examples)]
    return command + further


def _parse(words: Sequence[str]) -> tuple[argparse.Namespace, list[str]]:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--from-folder", default="", help="folder of photos; default: example photos")
    parser.add_argument("--classes", action="append", default=[], help="names with commas between them, or a file")
    parser.add_argument("--model", default="")
    parser.add_argument("--labeller", default="")
    parser.add_argument("--users", type=int)
    parser.add_argument("--examples", "--images", type=int)
    parser.add_argument("--options", default="", help="further options in one text, with quotes as in a shell")
    given, _ = parser.parse_known_args(words)
    options = map(os.path.expanduser, shlex.split(given.options))
    return parser.parse_known_args([*words, *options])


def _size(given: argparse.Namespace) -> JobSize:
    if given.examples is not None and not 1 <= given.examples <= MOST_EXAMPLES:
        raise WrongUsageError(f"--examples {given.examples} is not a number from 1 to {MOST_EXAMPLES}")
    if given.users is not None and given.users < 1:
        raise WrongUsageError(f"--users {given.users} is not a positive number")
    if given.classes and not (given.users or given.examples):
        # A new head knows nothing yet, so it gains from every photo.
        return JobSize(users=None)
    return JobSize(given.users or DEFAULT_USERS, given.examples or DEFAULT_EXAMPLES)


def _classes_of(model: str) -> tuple[str, ...]:
    """Return the classes of a pretrained model, or none if they cannot be read. The demo then says what is wrong."""
    try:
        return read_model_input(_config_folder(model)).classes
    except FedbusError, ImportError, OSError, ValueError:
        return ()


def _config_folder(model: str) -> Path:
    if Path(model).is_dir():
        return Path(model)
    # ``artifacts.sources.hub`` would import transformers, which takes seconds.
    from huggingface_hub import hf_hub_download, try_to_load_from_cache

    is_cached = isinstance(try_to_load_from_cache(model, "config.json"), str)
    return Path(hf_hub_download(model, "config.json", local_files_only=is_cached)).parent


def main() -> None:
    """Print the demo's command, and replace this process by it."""
    escape_unprintable()
    try:
        command = demo_arguments(sys.argv[1:])
    except FedbusError as error:
        errors.print(as_options(error.with_hint), soft_wrap=True)
        sys.exit(1)
    except OSError as error:
        errors.print(f"{error.filename or 'cannot write'}: {error.strerror}", soft_wrap=True)
        sys.exit(1)
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    console.print(shlex.join(["fedbus", *command]), soft_wrap=True)
    os.execv(sys.executable, [sys.executable, "-m", "fedbus", *command])


if __name__ == "__main__":
    main()
