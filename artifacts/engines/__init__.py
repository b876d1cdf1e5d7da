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
from importlib.metadata import Distribution
from pathlib import Path

from fedbus.bus.process.installation import pip_command

ORDINARY_BUILD = "onnxruntime"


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


def repair_command() -> str:
    """Return the shell command that leaves one complete build of onnxruntime.

    That is an installed one that the user must have chosen, such as ``onnxruntime-gpu``, or else the ordinary one.
    """
    builds = {build.name: f"{build.name}=={build.version}" for build in installed_builds()}
    chosen = [builds[name] for name in sorted(builds) if name != ORDINARY_BUILD]
    keep = chosen[0] if chosen else builds.get(ORDINARY_BUILD, ORDINARY_BUILD)
    install = pip_command("install", keep)
    return f"{pip_command('uninstall', *sorted(builds))} && {install}" if builds else install


def _folders() -> list[Path]:
    """Return the folders from which ``import onnxruntime`` would load, without importing it."""
    package = importlib.util.find_spec("onnxruntime")
    if package is None:
        return []
    return [Path(folder) for folder in package.submodule_search_locations or ()]
