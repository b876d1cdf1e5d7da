"""Prepare a live or simulated run whose examples are on the server, where they are divided among simulated users."""

from __future__ import annotations

from dataclasses import replace

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.preparing.code_run import with_code
from fedbus.preparing.labels.photo_labels import note_crop
from fedbus.preparing.labels.true_labels import with_true_labels
from fedbus.preparing.models.new_head import with_head_strategy
from fedbus.preparing.models.recommended import recommended_settings, with_recommendations
from fedbus.preparing.raw_sources import is_raw
from fedbus.preparing.server_data import ServerData, with_criterion
from fedbus.preparing.server_request import CheckedRequest, check_sources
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

    def prepare(self, checked: CheckedRequest) -> PreparedRun:
        """Return the run, after converting raw files into datasets and building a model if the request needs that."""
        request, code = checked.request, checked.code
        has_own_classes = checked.classes is not None

        # Code that loads its data itself needs no dataset.
        if not (code and code.data):
            request = self._data.with_artifacts_and_partition(self._data.with_datasets(checked))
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
            run = with_code(run, code)
        else:
            note_crop(run, self._workspace.note_once)
            run = with_true_labels(run, self._workspace.note_once, has_own_classes=has_own_classes)
        if is_raw(checked.request.source(fields.DATA)) and self._workspace.listener.lists_skipped_files:
            run = replace(run, sources=replace(run.files, are_skipped_listed=True))
        return run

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
            return self._data.with_artifacts_and_partition(request).draft
        return request.draft
