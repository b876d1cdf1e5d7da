"""A site with own code, without a coordinator, and the environments in which that code runs."""

from __future__ import annotations

import contextlib
import venv
from collections.abc import Iterator
from pathlib import Path

import numpy as np

from fedbus.agents.core.rounds.task_specs import round_spec
from fedbus.own_code.model import write_initial
from fedbus.own_code.source import code_digest
from fedbus.sites.learner import LocalTask, SiteLearner, SiteRun, SiteSetup, Vector
from fedbus.sites.learners.opening import open_learner
from tests.support.builders import BASE_REF, config, run_started
from tests.support.pypi import install_from_pypi


def python_with(folder: Path, *patterns: str) -> Path:
    """Return the interpreter of a new environment that has only these of the installed packages."""
    venv.create(folder, symlinks=True)
    packages = next(folder.glob("lib/python3*/site-packages"))
    for path in (path for pattern in patterns for path in Path(np.__file__).parents[1].glob(pattern)):
        (packages / path.name).symlink_to(path)
    return folder / "bin" / "python"


def python_from_pypi(folder: Path, *requirements: str | Path) -> Path:
    """Return the interpreter of a new environment into which these are installed from PyPI."""
    python = python_with(folder)
    install_from_pypi(python, *requirements)
    return python


def run_of(setup: SiteSetup, initial: Path | None = None, **settings) -> SiteRun:
    """Return the run of the site oslo, whose folder is ``setup.data``."""
    params = settings.get("params", {})
    manifest = write_initial(setup.code, setup.data, initial=initial, python=setup.python, seed=1, params=params)
    started = run_started(config())
    settings = {"sites": ("oslo", "bern"), "code_digest": code_digest(setup.code), **settings}
    started = started.model_copy(update={"config": started.config.model_copy(update=settings)})
    return SiteRun("oslo", started, None, manifest, setup.data, None)


@contextlib.contextmanager
def opened(setup: SiteSetup, **settings) -> Iterator[tuple[SiteLearner, Vector]]:
    """Yield the learner and the first model."""
    with contextlib.closing(open_learner(setup, run_of(setup, **settings))) as learner:
        yield learner, np.memmap(setup.data / "trainable.bin", "<f4", "r")


def task(seed: int = 7, check=lambda: None, state: bytes | None = None, control=None, **spec) -> LocalTask:
    usual = round_spec(run_started(config()), 1, BASE_REF, 0.5)
    return LocalTask(usual.model_copy(update=spec), seed, check, state, control)
