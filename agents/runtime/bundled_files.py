"""Paths of the files that come with fedbus, in a checkout or in an installed package."""

from __future__ import annotations

from pathlib import Path

from fedbus.bus.manual import is_checkout

PACKAGES = Path(__file__).resolve().parents[2]
"""Folder with the packages: the root of a checkout, or the package ``fedbus`` in site-packages."""

DEFAULT_ARTIFACTS = PACKAGES / "artifacts" / "default"
"""Folder of the default model's artifacts."""
NAMED_ARTIFACTS = {"perceptron": PACKAGES / "artifacts" / "perceptron"}
"""Further bundled models. ``--artifacts`` accepts these names, unless a folder of the same name exists."""
DEFAULT_USERS_DATA = PACKAGES / "data" / "fashion_mnist" / "users"
DEFAULT_HELD_OUT_DATA = PACKAGES / "data" / "fashion_mnist" / "held_out"

_INSTALLED_PAGE = PACKAGES / "agents" / "gateway" / "page"
PAGE = _INSTALLED_PAGE if _INSTALLED_PAGE.is_dir() else PACKAGES / "browser_client" / "dist"
"""Folder of the built dashboard. It does not exist in a checkout where the dashboard was not built."""


def missing_page_hint() -> str:
    """Return how to get the files of ``PAGE``."""
    if is_checkout():
        return "build it with: make setup"
    return "install fedbus again, which includes it, and unset any FEDBUS_GATEWAY_STATIC_DIR"


def artifacts_folder(name: Path, start: Path = Path()) -> Path:
    """Return the folder that ``--artifacts`` names: a path from ``start``, or else one of ``NAMED_ARTIFACTS``."""
    folder = start / name
    return folder if folder.exists() else NAMED_ARTIFACTS.get(str(name), folder)


def is_sample(users: Path) -> bool:
    """Return whether this folder is the sample dataset that comes with fedbus."""
    return users.resolve() == DEFAULT_USERS_DATA.resolve()
