"""Prepare a live or simulated run whose examples are on the server, where they are divided among simulated users."""

from __future__ import annotations

from dataclasses import replace

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.data.errors import PreparationError
from fedbus.preparing.code_run import read_code, with_code
from fedbus.preparing.labels.photo_labels import note_crop
from fedbus.preparing.labels.true_labels import with_true_labels
from fedbus.preparing.models.new_head import with_head_strategy
from fedbus.preparing.models.recommended import recommended_settings, with_recommendations
from fedbus.preparing.own_classes import check_own_classes, with_teacher_and_student
from fedbus.preparing.raw_sources import is_raw
from fedbus.preparing.server_data import ServerData, with_criterion
from fedbus.preparing.statistics.fit_run import names_fit, with_task_type
from fedbus.preparing.workspace import Workspace
from fedbus.requests.counts import convert_counts
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import STORED_OBJECTS, PreparedRun, resolve_and_check, sources_in
from fedbus.requests.sources import RunSources


class RunOnServer:
    """Prepares runs with data on the server. Requests for the same data share datasets and artifacts."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self._data = ServerData(workspace)

    def prepare(self, request: RunRequest) -> PreparedRun:
        """Return the run, after converting raw files into datasets and building a model if the request needs that."""
        request, code = read_code(request)
        request = with_teacher_and_student(request)
        check_sources(request)
        has_own_classes = fields.CLASSES in request.draft

        # Code that loads its data itself needs no dataset.
        if not (code and code.data):
            request = self._with_data(request)
        request = replace(request, draft=convert_counts(request.draft))

        if request.draft.is_on(fields.FIT):
            training_folder = sources_in(request.draft, request.folder).users
            request = with_task_type(request, manifest_in(training_folder))
        elif not code and STORED_OBJECTS not in request.draft:
            artifacts = sources_in(request.draft, request.folder).artifacts
            request = with_head_strategy(request, artifacts, self._workspace.note_once)
            if not has_own_classes:
                recommendations = recommended_settings(request.draft, artifacts)
                request = with_recommendations(request, recommendations, self._workspace.note_once)

        has_own_scores = code is not None and "evaluate" in code.source.functions
        if not (has_own_scores or request.draft.is_on(fields.FIT) or STORED_OBJECTS in request.draft):
            request = with_criterion(request)

        run = resolve_and_check(request.draft, request.folder, request.origin)
        if code:
            return with_code(run, code)
        note_crop(run, self._workspace.note_once)
        return with_true_labels(run, self._workspace.note_once, has_own_classes=has_own_classes)

    def label(self, run: PreparedRun) -> None:
        """Label the held-out examples as the run's settings say, if ``prepare`` has converted them without labels.

        This is a separate step because it can take minutes, and commands first print what the run will do.
        """
        if isinstance(run.sources, RunSources):
            self._data.label_once(run.sources.evaluated_on, run.config.labelling)

    def shared_settings(self, request: RunRequest, *, needs_artifacts: bool) -> Draft:
        """Adapt the settings that all runs of an experiment share to its data.

        Raw files are not converted into datasets yet, because each run may label them differently.

        Args:
            needs_artifacts: false if the experiment compares only fits, so that no model has to be built.
        """
        trains_artifacts = request.source(fields.CODE) is None and not names_fit(request)
        if needs_artifacts and trains_artifacts and not is_raw(request.source(fields.DATA)):
            check_sources(request)
            return self._with_data(request).draft
        return request.draft

    def _with_data(self, request: RunRequest) -> RunRequest:
        """Return the request with prepared data, artifacts and a partition that suit each other."""
        request = self._data.with_datasets(request)
        return self._data.with_artifacts_and_partition(request)


def check_sources(request: RunRequest) -> None:
    """Raise FedbusError if a request names users or sources that a run on the server cannot have, or cannot combine."""
    if request.draft.is_on(fields.SITES):
        raise WrongUsageError(
            "only a live run can have `sites`", hint="use fedbus run start, or fedbus.simulate(sites={NAME: FILE})"
        )
    if request.draft.is_on(fields.VISITORS):
        raise WrongUsageError("only a live run can have visitors", hint="use fedbus run start")
    # These are the description of the data, own training code, its first model and its interpreter. They belong to
    # runs at sites. A simulation with own code may use the last three too.
    for field in (fields.SCHEMA, fields.CODE, fields.INITIAL, fields.PYTHON):
        if request.source(field) is None:
            continue
        if request.is_live or field == fields.SCHEMA:
            raise WrongUsageError(f"`{field.key}` is only for runs at sites", hint="name them with `sites`")
        if request.source(fields.CODE) is None:
            raise WrongUsageError(f"`{field.key}` is for own code", hint="add `sources.code`")
    check_own_classes(request)
    if request.source(fields.MODEL) and not names_fit(request):
        _check_pretrained(request)


def _check_pretrained(request: RunRequest) -> None:
    """Check that a pretrained model comes with raw data, and without artifacts."""
    if request.source(fields.ARTIFACTS):
        raise WrongUsageError(
            "`sources.model` builds a model, and `sources.artifacts` names one; leave out one of them"
        )
    data = request.source(fields.DATA)
    if data is not None and not data.exists():
        raise PreparationError(f"{data} does not exist", hint="name a folder of photos, or a file with texts")
    if not is_raw(data):
        raise WrongUsageError(
            "`sources.model` needs photos or texts (`sources.data=PATH`); for a prepared dataset, build the model "
            "with fedbus artifacts build",
            hint="for a table, the model is linear or additive",
        )
