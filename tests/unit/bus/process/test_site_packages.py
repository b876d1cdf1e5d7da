"""The commands of sites and helpers import only what ``fedbus-site`` contains and requires."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from fnmatch import fnmatchcase

import grimp
import pytest

from fedbus.agents.runtime.environment_checks import settings_classes
from fedbus.bus.process.site_packages import SERVER_ONLY, SITE_PACKAGES, extras_with, package_of
from fedbus.data.images.recognising import USUAL_SUFFIXES, image_suffixes

CLI = "fedbus.cli"
COMMANDS = [
    f"{CLI}.main",
    *(f"{CLI}.sites.{name}" for name in ("site", "site_join", "site_studies", "site_audit", "helper")),
    f"{CLI}.results.model",
    f"{CLI}.datasets.review",
]
PREDICT = f"{CLI}.results.predict"
FOUND_AT_RUN_TIME = ("fedbus.agents.core.learning.task_types", "fedbus.agents.runtime.engines")
"""Packages whose modules are imported without an import statement."""
EXCUSED = {
    # Only the coordinator gets there.
    f"{CLI}.sites.site_audit": {f"{CLI}.server.audit_trail"},
    PREDICT: {f"{CLI}.results.run_graph"},
    "fedbus.statistics.fits.results.effects": {"scipy"},
    "fedbus.statistics.studies.results.inference": {"scipy"},
    "fedbus.data.tokens": {"fedbus.data.hub_cache", "huggingface_hub", "transformers"},
    # The error for such a file names the package, when the site starts.
    "fedbus.data.formats.arrays": {"h5py", "scipy", "torch"},
    # Only a machine that has OpenVINO gets there.
    "fedbus.artifacts.engines.step": {"fedbus.artifacts.engines.openvino_encoder"},
}
"""Imports inside functions that no extra has to satisfy, by the importing module."""
ALWAYS_THERE = {"fedbus", "pydantic_core", "wire", *sys.stdlib_module_names}
"""Top-level modules that need no requirement. ``wire`` is the name of a module of fedbus in the process of own code."""


def is_available(module: str) -> bool:
    """Return whether a site with all extras has this module."""
    if module.startswith("fedbus."):
        path = module.removeprefix("fedbus.").replace(".", "/")
        return not any(fnmatchcase(f"{path}/", pattern) for pattern in SERVER_ONLY)
    package = package_of(module)
    return module in ALWAYS_THERE or package in SITE_PACKAGES or bool(extras_with(package))


def loaded_by(program: str) -> set[str]:
    """Return the modules that a new process has imported after this program."""
    command = [sys.executable, "-c", f"import sys\n{program}\nprint(*sys.modules, file=sys.stderr)"]
    return set(subprocess.run(command, capture_output=True, text=True, check=True).stderr.split())


def imports_of_sites() -> Iterator[tuple[str, set[str]]]:
    """Yield each module that a site can reach, with those that it imports."""
    graph = grimp.build_graph(
        "fedbus", include_external_packages=True, exclude_type_checking_imports=True, cache_dir=None
    )
    waiting = {*COMMANDS, PREDICT}.union(*map(graph.find_children, FOUND_AT_RUN_TIME))
    # The check for misspelt variables imports all settings that are installed.
    waiting.update(filter(is_available, (settings.__module__ for settings in settings_classes())))
    reached = set()
    while waiting:
        module = waiting.pop()
        reached.add(module)
        imported = graph.find_modules_directly_imported_by(module) - EXCUSED.get(module, set())
        if "." in module:
            imported.add(module.rpartition(".")[0])
        yield module, imported
        waiting |= imported - reached


def test_the_extras_cover_every_import_that_a_site_can_reach() -> None:
    for module, imported in imports_of_sites():
        for name in imported:
            assert is_available(name), f"{module} imports {name}, which sites lack"


@pytest.mark.parametrize(
    ("modules", "extra"),
    [
        ([*COMMANDS, "fedbus.sites.examples.released_data"], None),
        (
            [
                PREDICT,
                *(
                    f"fedbus.sites.{name}"
                    for name in ("learners.head_learner", "statistics.private.learner", "statistics.private.summary")
                ),
            ],
            "tables",
        ),
    ],
)
def test_a_site_loads_no_package_of_another_extra(modules: list[str], extra: str | None) -> None:
    # The namespace package google can be loaded by any start of Python.
    for module in loaded_by(f"import {', '.join(modules)}") - {"google"}:
        extras = extras_with(package_of(module))
        assert not extras or extra in extras, module


@pytest.mark.parametrize("words", ["site --help", "site --help-all", "site join --help"])
def test_the_help_of_sites_loads_nothing_slow(words: str) -> None:
    loaded = loaded_by(f"from {CLI}.main import app\napp({words.split()}, standalone_mode=False)")
    assert loaded.isdisjoint({"numpy", "httpx2", "pydantic"})


def test_what_sites_know_of_images_without_pillow_agrees_with_it() -> None:
    assert image_suffixes() >= USUAL_SUFFIXES
