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
from fedbus.bus.process.site_packages import SITE_DISTRIBUTION, SITE_EXTRAS


class PackageMissingError(FedbusError):
    """A table or export needs another package. The hint contains the command that installs it."""

    code = "package_missing"


def installed_distribution() -> Distribution:
    """Return the metadata of ``fedbus``, or else of ``fedbus-site``.

    Raises:
        PackageNotFoundError: the code runs from a checkout that is not installed.
    """
    try:
        return distribution("fedbus")
    except PackageNotFoundError:
        return distribution(SITE_DISTRIBUTION)


def installed_version() -> str:
    """Return the version of this fedbus."""
    return installed_distribution().version


def is_site_install() -> bool:
    """Return whether only the small distribution for sites is installed."""
    try:
        return installed_distribution().name == SITE_DISTRIBUTION
    except PackageNotFoundError:
        return False


def require_extra(extra: str) -> None:
    """Check that a small install has the packages for a kind of data, without importing them.

    Raises:
        PackageMissingError: one is missing. The message names the extra.
    """
    if not is_site_install():
        return
    for package in SITE_EXTRAS[extra]:
        try:
            distribution(package)
        except PackageNotFoundError:
            raise _missing_extra(package, [extra]) from None


def _missing_extra(package: str, extras: list[str]) -> PackageMissingError:
    names = " or ".join(f"{SITE_DISTRIBUTION}[{extra}]" for extra in extras)
    hint = install_command(f"fedbus[{extras[0]}]")
    return PackageMissingError(f"this needs the package {package}, which comes with {names}", hint=hint)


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


def install_command(requirement: str, *, without: tuple[str, ...] = ()) -> str:
    """Return the shell command that installs a requirement into the environment of this fedbus.

    No package index has this fedbus, so ``pip install 'fedbus[export]'`` would fail or install another package. The
    command names the packages of the extra instead. In a checkout that is not installed, it is ``make setup-dev``.

    Args:
        requirement: a package such as ``pandas``, or an extra of fedbus such as ``fedbus[export]``.
        without: packages of the extra that are not needed.
    """
    extra = re.fullmatch(r"fedbus\[(.+)\]", requirement)
    if extra is None:
        return _install(requirement)
    try:
        installed = installed_distribution()
    except PackageNotFoundError:
        return "make setup-dev"
    needed = [package for package in requirements_of(installed, extra[1]) if not package.startswith(without)]
    return _install(*needed)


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
