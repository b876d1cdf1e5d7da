"""Print requirements of pyproject.toml for `pip install -r`, which installs them without building fedbus."""

import argparse
import re
import tomllib
from pathlib import Path

PROJECT = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text())["project"]


def requirements(extras: list[str]) -> list[str]:
    """Return the dependencies and those of the extras."""
    return [*PROJECT["dependencies"], *only_extras(extras)]


def only_extras(extras: list[str]) -> list[str]:
    """Return the requirements of the extras, without the dependencies."""
    return [line for extra in extras for line in PROJECT["optional-dependencies"][extra]]


def oldest() -> list[str]:
    """Return each dependency in the version of its lower bound, with its marker."""
    return [re.sub(r">=([^,;]+)[^;]*", r"==\1", line) for line in PROJECT["dependencies"]]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("extras", nargs="*")
    parser.add_argument("--oldest", action="store_true", help=oldest.__doc__)
    parser.add_argument("--only-extras", action="store_true", help=only_extras.__doc__)
    given = parser.parse_args()
    if given.oldest:
        lines = oldest()
    elif given.only_extras:
        lines = only_extras(given.extras)
    else:
        lines = requirements(given.extras)
    for line in lines:
        print(line)
