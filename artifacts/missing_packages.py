"""Explain a failed import of the optional packages, such as torch and transformers, that export a model to ONNX.

The advised commands keep the installed version of torch, with which torchvision has to match.
"""

from __future__ import annotations

import traceback
from importlib.metadata import version

from fedbus.artifacts.errors import ExportError
from fedbus.bus.process.installation import install_command, pip_command

HUB_PACKAGES = ("peft", "transformers")
"""The packages of the extra ``export`` that only models of Hugging Face and LoRA need."""


def install_hint(*, for_hub: bool) -> str:
    """Return the command that installs what a build needs, with or without the packages for models of the hub."""
    return install_command("fedbus[export]", without=() if for_hub else HUB_PACKAGES)


def missing_package_error(error: ModuleNotFoundError, *, for_hub: bool = True) -> ExportError:
    """Return the error for a package that builds need and that is missing or does not load."""
    hint = install_hint(for_hub=for_hub)
    cause: BaseException = error
    # transformers wraps any failed import in a ModuleNotFoundError without a name, so look for the original error.
    while cause.__cause__ is not None:
        cause = cause.__cause__
    if isinstance(cause, ModuleNotFoundError) and cause.name:
        return ExportError(
            f"building artifacts needs the package {cause.name}, which comes with fedbus[export]", hint=hint
        )
    # The package is installed, but its import failed. The traceback shows whether that happened inside torchvision.
    packages = {frame.f_globals.get("__package__") for frame, _ in traceback.walk_tb(cause.__traceback__)}
    if "torchvision" in packages:
        return ExportError(
            f"the installed torchvision does not load with torch {version('torch')}: {cause}",
            hint=f"{pip_command('uninstall', 'torchvision')}; only models of timm need it, with {timm_advice()}",
        )
    return ExportError(f"a package that builds need does not load: {cause}", hint=hint)


def timm_advice() -> str:
    """Return how to install timm with the torchvision that was compiled for the installed torch."""
    torch = f"torch=={version('torch')}"
    install = pip_command("install", "timm", torch)
    if "+" not in torch:
        return install
    # A build such as 2.13.0+cpu is not from PyPI, and PyPI's torchvision does not load with it.
    fitting = pip_command("install", "--index-url", "INDEX", "torchvision", torch)
    return f"{fitting} && {install}, where INDEX is the package index of PyTorch that this torch came from"
