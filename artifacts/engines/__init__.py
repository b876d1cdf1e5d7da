"""Run and train the models in an artifact folder with onnxruntime. No module here needs torch.

Open ``step`` first, which works with any onnxruntime package. ``many_users`` is its version for simulations,
``separate_step`` that for millions of trained values, and ``linear_head`` that for a head with many classes.
``many_users`` and ``separate_step`` derive faster graphs from the artifacts' step: ``static_graph`` reads it,
``batching``, ``separate_parameters`` and ``blocked_convolutions`` rewrite it, and ``graph_builder`` writes the result.

A *session* is a graph that is open in onnxruntime, and its *feeds* are its inputs by name. *Native* means in Python,
and not in a browser. This module finds out which of onnxruntime's packages, its *builds*, are installed.
"""

from __future__ import annotations

import importlib.util
import sys
import sysconfig
from importlib.metadata import Distribution
from pathlib import Path

from fedbus.bus.process.installation import pip_command

ORDINARY_BUILD = "onnxruntime"
TRAINING_BUILD = "onnxruntime-training-cpu"


def installed_builds() -> list[Distribution]:
    """Return the packages that have installed the folder ``onnxruntime``. Each overwrites files of the others."""
    builds: list[Distribution] = []
    for folder in _folders():
        for info in folder.parent.glob("onnxruntime*.dist-info"):
            package = Distribution.at(info)
            installed_files = package.read_text("RECORD") or ""
            if "onnxruntime/__init__.py," in installed_files:
                builds.append(package)
    return builds


def repair_command(keep: str | None = None) -> str:
    """Return the shell command that leaves one complete build of onnxruntime.

    Args:
        keep: the build to install. By default, it is an installed one that the user must have chosen, such as
            ``onnxruntime-gpu``, or else the ordinary one.
    """
    builds = {build.name: f"{build.name}=={build.version}" for build in installed_builds()}
    chosen = [builds[name] for name in sorted(builds) if name not in (ORDINARY_BUILD, TRAINING_BUILD)]
    if not keep:
        keep = chosen[0] if chosen else builds.get(ORDINARY_BUILD, ORDINARY_BUILD)
    install = pip_command("install", keep)
    return f"{pip_command('uninstall', *sorted(builds))} && {install}" if builds else install


def why_no_training_build() -> str | None:
    """Return why the training build is not available and how to get it, or None if it is available.

    This does not import onnxruntime, whose other builds have the same import name.
    """
    overwritten = any("training" in build.name and _is_overwritten(build) for build in installed_builds())
    if not overwritten and any((folder / "training" / "__init__.py").is_file() for folder in _folders()):
        return None
    problem = f"{TRAINING_BUILD} is {'overwritten by another build' if overwritten else 'not installed'}"
    if (sys.version_info[:2], sysconfig.get_platform()) != ((3, 11), "linux-x86_64"):
        return f"{problem}; fedbus uses it only with Python 3.11 on x86-64 Linux"
    return f"{problem}; to replace onnxruntime with this build of 2024, run {repair_command(TRAINING_BUILD)}"


def _folders() -> list[Path]:
    """Return the folders from which ``import onnxruntime`` would load, without importing it."""
    package = importlib.util.find_spec("onnxruntime")
    if package is None:
        return []
    return [Path(folder) for folder in package.submodule_search_locations or ()]


def _is_overwritten(build: Distribution) -> bool:
    """Return whether a build's compiled module is missing, or has another size than its installation recorded."""
    files = build.files or ()
    modules = [file for file in files if "pybind11_state" in file.name]
    for module in modules:
        path = Path(str(module.locate()))
        if not path.is_file() or path.stat().st_size != module.size:
            return True
    return not modules
