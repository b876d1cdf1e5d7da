"""Print requirements of pyproject.toml for `pip install -r`, with the training build of onnxruntime where it exists.

pip cannot replace one dependency of a package with another. So `make` and the Dockerfile install this list, and then
fedbus without dependencies (ADR 36).
"""

import argparse
import re
import tomllib
from importlib.metadata import distributions
from pathlib import Path

PROJECT = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text())["project"]
BUILDS = [
    "onnxruntime-training-cpu; python_version == '3.11' and sys_platform == 'linux' and platform_machine == 'x86_64'",
    "onnxruntime; python_version != '3.11' or sys_platform != 'linux' or platform_machine != 'x86_64'",
]


def requirements(extras: list[str]) -> list[str]:
    """Return the dependencies and those of the extras, with exactly one build of onnxruntime for each machine."""
    others = [line for line in PROJECT["dependencies"] if not line.startswith("onnxruntime")]
    return [*BUILDS, *others, *only_extras(extras)]


def only_extras(extras: list[str]) -> list[str]:
    """Return the requirements of the extras, without the dependencies."""
    return [line for extra in extras for line in PROJECT["optional-dependencies"][extra]]


def oldest() -> list[str]:
    """Return each dependency in the version of its lower bound, with its marker."""
    return [re.sub(r">=([^,;]+)[^;]*", r"==\1", line) for line in PROJECT["dependencies"]]


def wrong_builds() -> list[str]:
    """Return all installed builds of onnxruntime, unless only the right one is there. Builds share their files."""
    # pip has the only parser of markers that a new environment contains.
    from pip._vendor.packaging.requirements import Requirement

    right = {build.name for build in map(Requirement, BUILDS) if build.marker.evaluate()}
    installed = {
        package.name.replace("_", "-")
        for package in distributions()
        if any(line.startswith("onnxruntime/__init__.py,") for line in (package.read_text("RECORD") or "").splitlines())
    }
    return [] if installed == right else sorted(installed)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("extras", nargs="*")
    parser.add_argument("--oldest", action="store_true", help=oldest.__doc__)
    parser.add_argument("--wrong-builds", action="store_true", help=wrong_builds.__doc__)
    parser.add_argument("--only-extras", action="store_true", help=only_extras.__doc__)
    given = parser.parse_args()
    if given.oldest:
        lines = oldest()
    elif given.wrong_builds:
        lines = wrong_builds()
    elif given.only_extras:
        lines = only_extras(given.extras)
    else:
        lines = requirements(given.extras)
    for line in lines:
        print(line)
