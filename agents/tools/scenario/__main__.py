"""Get photos for the main job, and run ``fedbus demo`` on them. ``make scenario`` calls this.

Options that this program does not know go to the demo.
"""

from __future__ import annotations

import argparse
import hashlib
import math
import os
import random
import shlex
import sys
from collections import Counter
from itertools import islice
from pathlib import Path

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.machine import cache_folder
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.agents.tools.scenario.photos import example_photos
from fedbus.bus.errors import FedbusError
from fedbus.data.formats.part_names import TEST, TRAIN
from fedbus.data.images.decoding import read_shape
from fedbus.data.images.recognising import image_suffixes

PER_USER = 25
"""A user gets 20 photos, and 5 more are held out."""
MOST_EXAMPLES = 1_000
LABELLER = f"model:{CONVNEXT}"


def own_photos(folder: Path, users: int, per_user: int = PER_USER) -> tuple[Path, int]:
    """Return a folder with links to a random choice of the photos, and the number of users for whom they suffice.

    The demo would label a fifth of all photos, however few users it has. If the folder has ``train/`` and ``test/``,
    the links keep these and the folders in them.
    """
    root = folder.resolve()
    if (root / TRAIN).is_dir() and (root / TEST).is_dir():
        trained = per_user * 4 // 5
        chosen, users = _choose(root / TRAIN, users, trained)
        held_out = _random_photos(root / TEST, users * (per_user - trained))
        if not held_out:
            sys.exit(f"{folder / TEST} has no photos to hold out.")
        by_name = {str(path.relative_to(root)): path for path in chosen + held_out}
    else:
        chosen, users = _choose(root, users, per_user)
        by_name = _by_unique_name(chosen)
    print(f"using {len(by_name)} of the photos in {folder}")
    # The same photos get the same folder, so that an interrupted demo continues.
    links = cache_folder() / "photos" / hashlib.sha256(repr([*by_name.values()]).encode()).hexdigest()[:12]
    for name, path in by_name.items():
        link = links / name
        link.parent.mkdir(parents=True, exist_ok=True)
        if not link.is_symlink():
            link.symlink_to(path)
    return links, users


def _choose(folder: Path, users: int, per_user: int) -> tuple[list[Path], int]:
    """Return photos for as many of the users as possible, and the number of these users."""
    chosen = _random_photos(folder, users * per_user)
    if len(chosen) < users * per_user:
        users = len(chosen) // per_user
        lack = f"{folder} has {number_of(len(chosen), 'photos')}. Each user needs {per_user} of them"
        if not users:
            sys.exit(f"{lack}. Without PHOTOS=, you get examples.")
        print(f"{lack}, so the run has only {number_of(users, 'users')}.")
    return sorted(chosen[: users * per_user]), users


def _random_photos(folder: Path, most: int) -> list[Path]:
    """Return readable photos below a folder, in a random order that is always the same."""
    suffixes = image_suffixes()
    found = []
    for path in folder.rglob("*"):
        is_hidden = any(part.startswith(".") for part in path.relative_to(folder).parts)
        if path.suffix.lower() in suffixes and path.is_file() and not is_hidden:
            found.append(path)
    found.sort()
    random.Random(0).shuffle(found)
    return list(islice(filter(_is_image, found), most))


def _by_unique_name(photos: list[Path]) -> dict[str, Path]:
    """Name photos for a single folder. Those that share their name get a number."""
    uses = Counter(path.name.casefold() for path in photos)
    by_name = {}
    for number, path in enumerate(photos):
        name = path.name if uses[path.name.casefold()] == 1 else f"{number}-{path.name[-60:]}"
        by_name[name] = path
    return by_name


def _is_image(path: Path) -> bool:
    try:
        read_shape(path)
    except FedbusError as error:
        print(f"skipped {str(path)!r}: {error.message}")
        return False
    return True


def demo_arguments(photos: Path, users: int, labeller: str = LABELLER) -> list[str]:
    """Return the arguments of ``fedbus`` for the main job."""
    return ["demo", "--model", DEFAULT_MODEL, "--data", str(photos), "--labeller", labeller, "--users", str(users)]


def main() -> None:
    """Print the demo's command, and replace this process by it."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--from-folder", default="", help="folder of photos; default: example photos")
    parser.add_argument("--labeller", default="")
    parser.add_argument("--users", type=int, default=100)
    parser.add_argument("--examples", "--images", type=int)
    parser.add_argument("--options", default="", help="further options in one text, with quotes as in a shell")
    arguments, _ = parser.parse_known_args()
    options = map(os.path.expanduser, shlex.split(arguments.options))
    arguments, further = parser.parse_known_args([*sys.argv[1:], *options])
    per_user = PER_USER
    if arguments.examples is not None:
        if not 1 <= arguments.examples <= MOST_EXAMPLES:
            sys.exit(f"--examples {arguments.examples} is not a number from 1 to {MOST_EXAMPLES}.")
        per_user = math.ceil(arguments.examples * 5 / 4)
        further += ["--examples", str(arguments.examples)]
    if arguments.labeller == "openai":
        try:
            check_provider("openai", LabellerSettings())
        except FedbusError as error:
            sys.exit(f"{error.message} ({error.hint})")
    if arguments.from_folder:
        photos, users = own_photos(Path(arguments.from_folder), arguments.users, per_user)
    else:
        photos = example_photos(per_user * arguments.users)
        users = arguments.users
    command = [*demo_arguments(photos, users, arguments.labeller or LABELLER), *further]
    print(shlex.join(["fedbus", *command]), flush=True)
    os.execv(sys.executable, [sys.executable, "-m", "fedbus", *command])


if __name__ == "__main__":
    main()
