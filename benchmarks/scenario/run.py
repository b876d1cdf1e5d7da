"""Get photos for the main job, and run ``fedbus demo`` on them. ``make scenario`` calls this.

Options that this program does not know go to the demo.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import random
import shlex
import sys
from pathlib import Path

from benchmarks.scenario.photos import example_photos
from fedbus.agents.core.schemas.run_config import EXAMPLE_MODEL
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.machine import cache_folder
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.bus.errors import FedbusError
from fedbus.data.images.decoding import image_suffixes

PER_USER = 25
"""A user gets 20 photos, and 5 more are held out."""
LABELLER = f"model:{EXAMPLE_MODEL}"


def own_photos(folder: Path, users: int) -> tuple[Path, int]:
    """Return a folder with links to a random choice of the photos, and the number of users for whom they suffice.

    The demo would label a fifth of all photos, however few users it has.
    """
    root, suffixes = folder.resolve(), image_suffixes()
    files = (path for path in root.rglob("*") if path.suffix.lower() in suffixes and path.is_file())
    found = sorted(path for path in files if not any(part.startswith(".") for part in path.relative_to(root).parts))
    if len(found) < PER_USER:
        sys.exit(f"{folder} has {len(found)} photos, and a user needs {PER_USER}. Without PHOTOS=, you get examples.")
    users = min(users, len(found) // PER_USER)
    chosen = sorted(random.Random(0).sample(found, users * PER_USER))
    print(f"using {len(chosen)} of the {len(found)} photos in {folder}, {PER_USER} for each user")
    # The same photos get the same folder, so that an interrupted demo continues.
    links = cache_folder() / "photos" / hashlib.sha256(repr(chosen).encode()).hexdigest()[:12]
    links.mkdir(parents=True, exist_ok=True)
    for number, path in enumerate(chosen):
        if not (link := links / f"{number}-{path.name[-60:]}").is_symlink():
            link.symlink_to(path)
    return links, users


def demo_arguments(photos: Path, users: int, labeller: str = LABELLER) -> list[str]:
    """Return the arguments of ``fedbus`` for the main job."""
    return ["demo", "--model", DEFAULT_MODEL, "--data", str(photos), "--labeller", labeller, "--users", str(users)]


def main() -> None:
    """Print the demo's command, and replace this process by it."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--from-folder", default="", help="folder of photos; default: example photos")
    parser.add_argument("--labeller", default="")
    parser.add_argument("--users", type=int, default=100)
    arguments, further = parser.parse_known_args()
    if arguments.labeller == "openai":
        try:
            check_provider("openai", LabellerSettings())
        except FedbusError as error:
            sys.exit(str(error))
    if arguments.from_folder:
        photos, users = own_photos(Path(arguments.from_folder), arguments.users)
    else:
        photos, users = example_photos(PER_USER * arguments.users), arguments.users
    command = [*demo_arguments(photos, users, arguments.labeller or LABELLER), *further]
    print(shlex.join(["fedbus", *command]), flush=True)
    os.execv(sys.executable, [sys.executable, "-m", "fedbus", *command])


if __name__ == "__main__":
    main()
