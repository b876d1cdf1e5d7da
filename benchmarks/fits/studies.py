"""Run a fit at simulated sites, and the same model on the pooled rows in another package."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any, NamedTuple

import fedbus
from benchmarks.fits.with_statsmodels import compared_effects
from benchmarks.peers.environments import environment, python_of
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.api.simulated_run import Simulation
from fedbus.coordinator.common_schema import merged_schema
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup
from fedbus.statistics.fits.model import TableModel, read_model


class Fitted(NamedTuple):
    """The end of a fit."""

    rounds: int
    model: TableModel
    result: FitResult

    @classmethod
    def of(cls, run: Simulation) -> Fitted:
        """Read a simulated fit that has converged."""
        last = [event.data for event in run.events() if isinstance(event.data, ModelPublished)][-1]
        assert last.fit is not None
        assert last.fit.result is not None
        objects = run._bus.objects
        result = FitResult.model_validate_json(objects.read(last.fit.result))
        return cls(last.round, read_model(objects.read(last.model)), result)


def sites_in(folder: Path) -> dict[str, Path]:
    """Return the CSV file of each site, or exit if the folder has no such files."""
    files = sorted(folder.glob("*.csv"))
    if not files:
        raise SystemExit(f"{folder} must contain a CSV file for each site.")
    return {file.stem: file for file in files}


def schema_in(folder: Path, label: str, event: str = "") -> Path:
    """Do the work of ``fedbus site schema`` for the files in a folder."""
    summaries = {site: summary_of(SiteSetup(file)) for site, file in sites_in(folder).items()}
    path = folder / "schema.json"
    path.write_bytes(merged_schema(summaries, label, event or None)[0])
    return path


def linear_at_sites(schema: Path, **settings: Any) -> Fitted:
    """Fit the files beside a schema."""
    return Fitted.of(fedbus.simulate(sites=sites_in(schema.parent), like=schema, model="linear", **settings))


def pooled(folder: Path, kind: str, label: str, event: str = "", *, by_site: bool = False) -> dict[str, Any]:
    """Return the output of ``benchmarks.peers.statistics.pooled``."""
    command = [python_of("statistics"), "-m", "benchmarks.peers.statistics.pooled", str(folder), kind, label, event]
    command += ["by_site"] if by_site else []
    return dict(json.loads(subprocess.check_output(command, env=environment())))


def largest_differences(result: FitResult, reference: dict[str, list[float]]) -> tuple[float, float]:
    """Return those of the coefficients and of their standard errors, both in the reference's standard errors."""
    effects = compared_effects(result)
    assert len(effects) == sum("/site_" not in name for name in reference)
    outcomes = list(dict.fromkeys(effect.outcome for effect in result.effects))
    of_estimates = []
    of_errors = []
    for effect in effects:
        name = f"{outcomes.index(effect.outcome)}/{effect.column}"
        estimate, error = reference.get(f"{name}={effect.level}") or reference[name]
        of_estimates.append(abs(effect.estimate - estimate) / error)
        of_errors.append(abs(effect.standard_error - error) / error)
    return max(of_estimates), max(of_errors)
