"""Refuse all but the work of sites and helpers on a machine that can do only that work."""

from __future__ import annotations

from functools import cache

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import is_site_install
from fedbus.bus.process.systems import IS_WINDOWS


class NeedsWslError(FedbusError):
    """Only sites and helpers run on [Windows](../sites/services.md#windows) itself.

    For everything else, install fedbus in WSL 2, the Linux within Windows.
    """

    code = "needs_wsl"


class SiteInstallError(FedbusError):
    """The small install `fedbus-site` runs only sites and helpers.

    For everything else, install [the whole fedbus](../sites/join.md#sites-with-the-whole-fedbus).
    """

    code = "site_install"


@cache
def has_server_features() -> bool:
    """Return whether more than a site or a helper can run here. The help asks this once for each command."""
    return not (IS_WINDOWS or is_site_install())


def require_server_features(what: str) -> None:
    """Raise an error unless ``has_server_features``. ``what`` names the command or function that the user wants."""
    if IS_WINDOWS:
        raise NeedsWslError(f"{what} needs WSL 2 on Windows", hint="only sites and helpers run on Windows itself")
    if is_site_install():
        raise SiteInstallError(
            f"{what} needs the whole fedbus, and only fedbus-site is installed",
            hint="see docs/sites/join.md#sites-with-the-whole-fedbus",
        )


def with_server_note(advice: str) -> str:
    """Return advice that names a command of the whole fedbus. If that cannot run here, add where it can."""
    if has_server_features():
        return advice
    location = "in WSL 2" if IS_WINDOWS else "in another environment"
    return f"{advice}; install the whole fedbus {location} for that command"
