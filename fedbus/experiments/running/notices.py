"""Collect the notices about data, devices and privacy that an experiment prints for its runs, without repeating them.

Runs with the same label differ only in the seed. Only protected runs have notices about privacy.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from fedbus.agents.core.rounds.protection_notices import Notice, protection_notices
from fedbus.data.wording import some_of
from fedbus.preparing.checks.data_findings import doubtful_findings
from fedbus.preparing.notices.data_notices import data_notices
from fedbus.requests.manifest_cache import manifest_in
from fedbus.simulation.fleets.by_name import open_fleet
from fedbus.simulation.fleets.fleet import FleetError

if TYPE_CHECKING:
    from fedbus.experiments.experiment_run import ExperimentRun


def notices_of(runs: Sequence[ExperimentRun]) -> list[Notice]:
    """Return the notices that all runs or all protected runs share, and the other warnings with the runs' labels."""
    runs_by_label = {run.label: run for run in runs}
    of_protection = {}
    for label, run in runs_by_label.items():
        if notices := protection_notices(run.config, is_simulated=True):
            of_protection[label] = notices
    of_data = {label: data_notices(run.config, run.sources) for label, run in runs_by_label.items()}
    all_devices = dict.fromkeys(run.devices for run in runs if run.devices)
    of_devices = dict.fromkeys(notice for devices in all_devices for notice in _device_notices(devices))
    return [*_merged(of_data), *of_devices, *_merged(of_protection)]


def _device_notices(devices: str) -> list[Notice]:
    """Return a warning for each note on the files of these devices."""
    notes: list[str] = []
    # Each run reports invalid devices as its own failure.
    with suppress(FleetError):
        open_fleet(devices, seed=0, note=notes.append)
    return [Notice(note, is_warning=True) for note in notes]


def findings_of(runs: Sequence[ExperimentRun]) -> list[str]:
    """Return the findings in the data that make scores doubtful, such as a leaked label.

    Each is listed once, with the labels of its runs unless all runs have it.
    """
    warnings = {}
    for run in runs:
        if run.sources.datasets:
            findings = doubtful_findings(run.config, *map(manifest_in, run.sources.datasets))
            warnings[run.label] = [Notice(finding, is_warning=True) for finding in findings]
    return [notice.text for notice in _merged(warnings)]


def _merged(by_label: Mapping[str, Sequence[Notice]]) -> list[Notice]:
    """Return each notice once. One that only some labels have is kept only if it is a warning, and then names them."""
    labels: dict[Notice, list[str]] = {}
    for label, notices in by_label.items():
        for notice in notices:
            labels.setdefault(notice, []).append(label)
    merged = []
    for notice, affected in labels.items():
        if len(affected) == len(by_label):
            merged.append(notice)
        elif notice.is_warning:
            merged.append(notice._replace(text=f"{some_of(affected, 3)}: {notice.text}"))
    return merged
