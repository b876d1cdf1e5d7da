"""Import optional packages, and tell the user which command installs a missing one beside this fedbus."""

from __future__ import annotations

import importlib
import re
import shlex
import sys
from importlib.machinery import PathFinder
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path
from types import ModuleType

from fedbus.bus.errors import FedbusError


class PackageMissingError(FedbusError):
    """A table or export needs another package. The hint contains the command that installs it."""

    code = "package_missing"


def import_package(name: str, source: str) -> ModuleType:
    """Import an optional module.

    Args:
        name: the module.
        source: what to install if the module is missing: a package, or an extra such as ``fedbus[otel]``.

    Raises:
        PackageMissingError: it is not installed. The hint is the command that installs ``source``.
    """
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        raise PackageMissingError(f"this needs the package {error.name}", hint=install_command(source)) from None


def install_command(requirement: str) -> str:
    """Return the shell command that installs a requirement into the environment of this fedbus.

    No package index has this fedbus, so ``pip install 'fedbus[export]'`` would fail or install another package. The
    command names the packages of the extra instead. In a checkout that is not installed, it is ``make setup-dev``.

    Args:
        requirement: a package such as ``pandas``, or an extra of fedbus such as ``fedbus[export]``.
    """
    extra = re.fullmatch(r"fedbus\[(.+)\]", requirement)
    if extra is None:
        return _install(requirement)
    try:
        installed = distribution("fedbus")
    except PackageNotFoundError:
        return "make setup-dev"
    return _install(*requirements_of(installed, extra[1]))


def requirements_of(installed: Distribution, extra: str) -> list[str]:
    """Return the requirements of an extra, such as ``torch>=2.13.0``."""
    packages = []
    for requirement in installed.requires or ():
        package, _, marker = requirement.partition(";")
        if re.search(rf"""extra == ["']{re.escape(extra)}["']""", marker):
            packages.append(package.strip())
    return packages


def _install(*packages: str) -> str:
    # pipx leaves this file in each environment that it makes, and names the environment after the package.
    if (Path(sys.prefix) / "pipx_metadata.json").is_file():
        return shlex.join(["pipx", "inject", Path(sys.prefix).name, *packages])
    return pip_command("install", *packages)


def pip_command(action: str, *arguments: str) -> str:
    """Return the shell command that runs ``install`` or ``uninstall`` in the environment of this fedbus."""
    # Search only ``sys.path``. ``importlib.util.find_spec`` would also call an import hook of setuptools, which changes
    # how this process imports distutils.
    if PathFinder.find_spec("pip") is None:
        # uv makes environments without pip.
        return shlex.join(["uv", "pip", action, "--python", sys.executable, *arguments])
    without_asking = ["-y"] if action == "uninstall" else []
    return shlex.join([sys.executable, "-m", "pip", action, *without_asking, *arguments])
