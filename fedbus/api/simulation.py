"""Simulate runs in this program, without a broker or clients."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Unpack

from fedbus.agents.core.schemas import fields
from fedbus.agents.runtime.driver import without_waiting
from fedbus.api.results import Event, public_event
from fedbus.api.run_failure import RunFailedError
from fedbus.api.run_settings import Settings, WrongArgumentError, log_doubts, prepared_run, warn_of, write_label_list
from fedbus.api.simulated_run import Simulation
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import valid_token
from fedbus.coordinator.site_lookup import with_sites
from fedbus.preparing.notices.data_notices import DataNotice
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.requests.request import RunRequest, new_run_name
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import SiteSources
from fedbus.runs.models import find_models
from fedbus.runs.stored_doubts import find_doubts
from fedbus.simulation.fleets.fleet import Fleet
from fedbus.simulation.learners.with_function import TrainUser
from fedbus.simulation.simulate import SimulationOptions
from fedbus.simulation.simulate import simulate as simulate_run
from fedbus.sites.rehearsal import rehearse, summaries_of

if TYPE_CHECKING:
    from fedbus.api.datasets import Dataset, SuggestedModel
    from fedbus.settings import RunSettings


def simulate(
    config: Settings | None = None,
    /,
    *,
    name: str = "",
    data: Dataset | str | os.PathLike[str] | None = None,
    model: SuggestedModel | str | os.PathLike[str] | None = None,
    sites: Mapping[str, str | os.PathLike[str]] | None = None,
    approve_small_cells: bool = False,
    workers: int | None = None,
    cluster: object = None,
    devices: str | Fleet | None = None,
    together: bool = False,
    engine: str | None = None,
    device: str | None = None,
    predictions: bool = True,
    train: TrainUser | None = None,
    own_data: bool = False,
    updates: bool = False,
    watch: Callable[[Event], object] | None = None,
    **settings: Unpack[RunSettings],
) -> Simulation:
    """Simulate a run in this process and its workers, and return it when it has ended.

    It takes the settings of ``Fedbus.start`` and ends with the same model, but needs no broker, no clients and no
    disk::

        run = fedbus.simulate(users=100, rounds=10)
        print(run.table("rounds"))

    The setting ``strategy`` can also be your own class. ``protection={"epsilon": 8}`` simulates differential privacy,
    and issues a ``ProtectionWarning`` if that run has weaknesses. ``code="study.py"`` trains with a file of
    your own code, which gets the values of ``params``.

    Args:
        config: All settings at once instead of keyword arguments, as for ``Fedbus.start``.
        name: Name of the run. By default it is derived from the current time.
        data: The users' data, as for ``Fedbus.start``. By default, the run trains on the sample data.
        model: The model to train, as for ``Fedbus.start``.
        sites: The data of each site by its name, to rehearse a run at sites. Add ``plan``, ``like`` or ``code``, as
            for ``Fedbus.start``. The sites take turns, and ``python`` is their interpreter too.
        approve_small_cells: Each site acts as after ``fedbus site approve --small-cells``, for the sums of a plan or
            fit, and for all scores. For the other way to the exact model, pass ``masked=True, share_min_count=10``.
        workers: Largest number of worker processes. By default, there is one for each core.
        cluster: A Dask cluster whose workers train the users: the address of its scheduler, a cluster or a client.
        devices: The users' devices, which decide in virtual time which updates are late or lost: a name such as
            ``"phones"``, with settings as in ``"phones,slow=0.2"``, or a file. By default, no update is late or lost.
        together: Train many users in one call. That is faster for small models, but the last digits of the model
            differ from those of a live run.
        engine: What trains: ``"onnxruntime"``, which is the default, or ``"torch"``, which trains many users in one
            call and in this process.
        device: The processor that trains: ``"cuda"``, ``"cuda:1"``, ``"mps"`` or ``"cpu"``. It implies torch.
        predictions: False skips the prediction of the users' examples before their training. The model is the same, but
            the results lack the accuracy on these examples. It has no effect with secure aggregation, or in runs that
            train on misclassified examples.
        train: A function that trains each user instead of the model's engine, for instance with another framework. It
            gets the parameters of the round, float32 [n], and a ``UserTask``, and returns the trained parameters.
        own_data: The function ``train`` has its own data. Users then have no examples, count equally, and leave no
            events of their own, so that there can be millions of them.
        updates: Keep the updates, so that the recording can be replayed. They can take much memory.
        watch: Called with each event.

    Raises:
        RunFileError: A setting does not exist or has an invalid value.
        RunFailedError: The run failed. Its attribute ``run`` has what was simulated.
        SimulationRefusedError: The run cannot be labelled.
        FedbusError: Data or model are missing or damaged, or they do not fit each other.
    """

    def show(stored: Stored) -> None:
        assert watch is not None
        watch(public_event(stored))

    def completed(request: RunRequest) -> RunRequest:
        """Add the sites and the way of training to the request, before its data and model are prepared."""
        request = replace(request, needs_training=bool(train or device or engine == "torch"))
        if sites is None:
            return request
        if not (isinstance(sites, Mapping) and sites):
            raise WrongArgumentError("a simulation needs the data of each site", hint='sites={"lyon": "lyon.csv"}')
        if request.draft.is_on(fields.PLAN_FILE):
            request = replace(request, summaries=summaries_of({site: Path(sites[site]) for site in sorted(sites)}))
        return replace(request, draft=with_sites(request.draft, tuple(sorted(sites))), knows_sites=True)

    options = SimulationOptions(
        workers=workers,
        cluster=cluster,
        devices=devices,
        together=together,
        engine=engine,
        device=device,
        predictions=predictions,
        train=train,
        own_data=own_data,
        keeps_updates=updates,
        watch=None if watch is None else show,
    )
    if approve_small_cells and sites is None:
        raise WrongArgumentError("approve_small_cells is for a rehearsal at sites", hint="add sites, or leave it out")
    run = valid_token(name or new_run_name("simulation"))
    with prepared_run(config, settings, data, model, completed) as prepared:
        # These are the warnings that precede a live run too. The coroutine needs no event loop in a simulation.
        notices = without_waiting(start_notices(prepared, is_simulated=True))
        if own_data:
            # The function ``train`` does not use the run's dataset, so warnings about that dataset do not apply.
            notices = [notice for notice in notices if not isinstance(notice, DataNotice)]
        warn_of(notices)
        if sites and isinstance(prepared.sources, SiteSources):
            paths = {site: Path(path) for site, path in sites.items()}
            sources = _compared(prepared, paths) if prepared.config.table_fit else prepared.sources
            simulated = rehearse(
                run, prepared.config, sources, paths, options, approves_small_cells=approve_small_cells
            )
        else:
            simulated = simulate_run(run, prepared.config, prepared.sources, options)
    run_to_end(write_label_list(simulated.bus, simulated.started))
    simulation = Simulation(simulated, has_updates=updates)
    study = simulation.recording.view.study_result if prepared.config.is_study else None
    refusals = study.refusals if study else []
    if simulated.finished.status == "failed":
        reasons = "\n".join([simulated.finished.reason, *refusals])
        failure = RunFailedError(f"run {run} failed: {reasons}", hint="error.run has its events")
        failure.run = simulation
        raise failure
    if simulated.finished.unlearned:
        log_doubts([simulated.finished.reason])
    if study:
        log_doubts([*study.warnings, *(f"no result for {line}" for line in refusals)])
    elif not own_data:
        # Warn if the model is no better than guessing, or if faults in the data make its scores doubtful.
        models = run_to_end(find_models(simulated.bus, simulated.started))
        fitted = simulation.recording.view.fit_result if prepared.config.learning.converges else None
        result = simulation.recording.view.result
        is_independent = result is not None and result.is_independent
        finding = find_doubts(simulated.bus, simulated.started, models.result_round, is_independent=is_independent)
        doubts = run_to_end(finding)
        log_doubts(dict.fromkeys((*(fitted.warnings if fitted else ()), *doubts)))
    return simulation


def _compared(fit: PreparedRun, paths: Mapping[str, Path]) -> SiteSources:
    """Return the sources of a fit with the warnings of a live start, and log these."""
    from fedbus.preparing.statistics.fit_comparison import compared_rehearsal

    summaries: dict[str, bytes] = {}
    for site, path in paths.items():
        # A site can take part without a summary. If its data are unusable, the rehearsal will say why.
        with suppress(FedbusError):
            summaries |= summaries_of({site: path})
    compared, notices = compared_rehearsal(fit, summaries)
    warn_of(notices)
    assert isinstance(compared.sources, SiteSources)
    return compared.sources
