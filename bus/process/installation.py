"""Tell how this fedbus is installed, and which command installs a missing package beside it."""

from __future__ import annotations

import importlib
import re
import sys
from importlib.machinery import PathFinder
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path
from types import ModuleType

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.site_packages import ACCELERATOR, SITE_DISTRIBUTION, SITE_EXTRAS, extras_with, package_of
from fedbus.bus.process.systems import shell_line

_EXTRA = re.compile(r"fedbus(?:-site)?\[(.+)\]")


class PackageMissingError(FedbusError):
    """fedbus needs another package for this. The message names its extra, and the command that installs it."""

    code = "package_missing"


class MixedVersionsError(FedbusError):
    """`fedbus` and `fedbus-site` are installed in different versions, and have overwritten each other's modules.

    Uninstall both, and install only one of them again.
    """

    code = "mixed_versions"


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


def check_single_version() -> None:
    """Raise MixedVersionsError if one folder has both distributions, in different versions. pip allows that."""
    try:
        site = distribution(SITE_DISTRIBUTION)
        whole = distribution("fedbus")
    except PackageNotFoundError:
        return
    if site.version != whole.version and site.locate_file("") == whole.locate_file(""):
        raise MixedVersionsError(
            f"fedbus {whole.version} and {site.name} {site.version} have overwritten each other's modules",
            hint=f"{pip_command('uninstall', whole.name, site.name)}; then install one of them again",
        )


def require_extra(extra: str) -> None:
    """Check that a small install has the packages for a kind of data, without importing them.

    Raises:
        PackageMissingError: one is missing. The message names the extra.
    """
    if not is_site_install():
        return
    for package in SITE_EXTRAS[extra]:
        if package == ACCELERATOR:
            continue
        try:
            distribution(package)
        except PackageNotFoundError:
            raise _missing_package_error(package, f"{SITE_DISTRIBUTION}[{extra}]") from None


def missing_module_error(module: str, source: str | None = None) -> PackageMissingError:
    """Return the error for a failed import. ``source`` is as for ``import_package``."""
    package = package_of(module)
    return _missing_package_error(package, source_of(package, source))


def _missing_package_error(package: str, source: str) -> PackageMissingError:
    return PackageMissingError(f"this needs the package {package}{naming_extra(source)}", hint=install_command(source))


def source_of(package: str, source: str | None = None) -> str:
    """Return what to install for a package. ``source`` is the result for the whole fedbus, whose extras differ."""
    if not is_site_install():
        return source or package
    extras = extras_with(package)
    # The smallest extra is the first.
    return f"{SITE_DISTRIBUTION}[{extras[0]}]" if extras else package


def naming_extra(source: str) -> str:
    """Return the end of a sentence that names the extra with a package, or "" if ``source`` is no extra."""
    return f", which comes with {source}" if _EXTRA.fullmatch(source) else ""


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
        raise missing_module_error(error.name or name, source) from None


def install_command(requirement: str, *, without: tuple[str, ...] = ()) -> str:
    """Return the shell command that installs a requirement into the environment of this fedbus.

    This fedbus may be on no package index, so ``pip install 'fedbus[export]'`` could install another package. The
    command names the packages of the extra instead. In a checkout that is not installed, it is ``make setup-dev``.

    Args:
        requirement: a package such as ``pandas``, or an extra of fedbus such as ``fedbus[export]``.
        without: packages of the extra that are not needed.
    """
    extra = _EXTRA.fullmatch(requirement)
    if extra is None:
        return _install(requirement)
    try:
        installed = installed_distribution()
    except PackageNotFoundError:
        return "make setup-dev"
    left_out = (*without, ACCELERATOR)
    needed = [package for package in requirements_of(installed, extra[1]) if not package.startswith(left_out)]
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
        return shell_line(["pipx", "inject", Path(sys.prefix).name, *packages])
    # The invitation's line has this option too, which keeps the install small.
    options = ["--no-compile"] if is_site_install() else []
    return pip_command("install", *options, *packages)


def pip_command(action: str, *arguments: str) -> str:
    """Return the shell command that runs ``install`` or ``uninstall`` in the environment of this fedbus."""
    # Search only ``sys.path``. ``importlib.util.find_spec`` would also call an import hook of setuptools, which changes
    # how this process imports distutils.
    if PathFinder.find_spec("pip") is None:
        # uv makes environments without pip.
        return shell_line(["uv", "pip", action, "--python", sys.executable, *arguments])
    without_asking = ["-y"] if action == "uninstall" else []
    return shell_line([sys.executable, "-m", "pip", action, *without_asking, *arguments])
