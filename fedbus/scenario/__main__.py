"""Do ``make scenario``: check the variables with the demo's first step, get photos, install the rest, run the demo."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.run_config import CONVNEXT, LabellingSpec
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.model_input import read_model_input
from fedbus.artifacts.sources.hub import check_exists, fetch_once
from fedbus.bus.errors import FedbusError
from fedbus.cli.demo.demo import DemoInTerminal, demo_request
from fedbus.cli.main import exiting_on_errors
from fedbus.cli.server.clients_option import given_clients
from fedbus.cli.shared.console import console, escape_unprintable
from fedbus.cli.shared.interruption import INTERRUPTED
from fedbus.demo.job import read_request
from fedbus.demo.preparation import DemoOptions
from fedbus.preparing.models.pretrained import DEFAULT_MODEL
from fedbus.requests.data_defaults import DEFAULT_EXAMPLES, DEFAULT_USERS
from fedbus.scenario.needs import Needs
from fedbus.scenario.own_photos import JobSize, own_photos
from fedbus.scenario.photos import TEACHER, example_photos
from fedbus.scenario.pictures import example_folder
from fedbus.scenario.variables import demo_options, demo_words, naming_variables

MOST = 1_000
"""The most users, and the most photos of each. The demo allows more, but here these numbers also order photos."""


def prepared_command() -> list[str]:
    """Check the variables, get the photos, install what the job needs, and return the arguments of ``fedbus``."""
    options = demo_options(demo_words({}))
    size = _size(options)
    folder = _own_folder(options)
    defaults = _defaults(options)
    # The example photos are made after the checks.
    request = demo_request(options | defaults | {"data": folder or _existing_example_folder()})
    clients = given_clients(options["clients"]) if options["clients"] else None
    job = read_request(request, DemoOptions(clients), DemoInTerminal())
    model, labelling, own_classes = job.model, job.labelling, job.checked.classes
    assert model is not None
    _check_models(model, labelling)

    count = size.trained + size.held_out
    if folder:
        classes = own_classes.names if own_classes else _classes_of(model)
        folder, size = own_photos(folder, size, classes, are_own_classes=own_classes is not None)
        count = sum(path.is_symlink() for path in folder.rglob("*"))
    needs = Needs(model, labelling, count, is_example=not folder)
    for line in needs.in_words():
        console.print(line, soft_wrap=True)
    chosen = defaults | {"data": folder or example_photos(count), "users": size.users}
    needs.install()
    return ["demo", *demo_words({f"--{name}": value for name, value in chosen.items()})]


def _size(options: Mapping[str, Any]) -> JobSize:
    users, examples = options["users"], options["examples"]
    for option, number in {"--users": users, "--examples": examples}.items():
        if number and number > MOST:
            raise WrongUsageError(f"{option} is at most {MOST:,} in make scenario, not {number:,}")
    if options["classes"] and not (users or examples):
        # A new head knows nothing yet, so it gains from every photo.
        return JobSize(users=None)
    return JobSize(users or DEFAULT_USERS, examples or DEFAULT_EXAMPLES)


def _own_folder(options: Mapping[str, Any]) -> Path | None:
    folder: Path | None = options["data"]
    if folder and not folder.is_dir():
        raise WrongUsageError(f"PHOTOS={folder} is not a folder", hint="without PHOTOS=, you get example photos")
    if options["classes"] and not folder:
        raise WrongUsageError("your own classes need your own photos", hint="add PHOTOS=folder")
    return folder


def _existing_example_folder() -> Path:
    example_folder().mkdir(parents=True, exist_ok=True)
    return example_folder()


def _defaults(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return student and teacher, unless the options name them. With own classes, the demo has defaults for both."""
    if options["classes"]:
        return {}
    teacher = CONVNEXT if options["data"] else TEACHER
    defaults = {"model": DEFAULT_MODEL, "labeller": f"model:{teacher}"}
    return {name: value for name, value in defaults.items() if not options[name]}


def _check_models(student: str, labelling: LabellingSpec) -> None:
    check_exists(student)
    if labelling.provider == "model":
        # ``check_provider`` would also ask for torch, which comes later.
        check_exists(os.path.expanduser(labelling.model))
    else:
        check_provider(labelling.provider, LabellerSettings())


def _classes_of(model: str) -> tuple[str, ...]:
    """Return the classes of a pretrained model, or none if they cannot be read. The demo then says what is wrong."""
    with suppress(FedbusError, OSError, ValueError):
        if config := fetch_once(model, "config.json"):
            return read_model_input(config.parent).classes
    return ()


def main() -> None:
    """Print the demo's command, and replace this process by it."""
    escape_unprintable()
    try:
        with exiting_on_errors(), naming_variables():
            command = prepared_command()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    console.print(shlex.join(["fedbus", *command]), soft_wrap=True)
    os.execv(sys.executable, [sys.executable, "-m", "fedbus", *command])


if __name__ == "__main__":
    main()
