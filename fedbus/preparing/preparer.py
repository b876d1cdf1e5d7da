"""Turn a request into a run that ``begin_run`` can start or ``simulate`` can carry out.

The settings move in one direction:

1. ``RunRequest`` has parsed them into a ``Draft``, which holds only what the requester has chosen.
2. ``RunPreparer.prepare`` takes the steps that several kinds of runs share, and selects the kind.
3. The kind checks the request, adds its defaults, and provides the model and the data.
4. ``resolving.py`` turns the last draft into the ``RunConfig``.

Before slow work, a kind also resolves its draft on trial, so that a typing error costs no minutes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas import fields
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.server_request import checked_request
from fedbus.preparing.server_run import RunOnServer
from fedbus.preparing.sites.site_run import prepare_fit, prepare_training
from fedbus.preparing.sites.teacher_run import prepare_with_teacher, wants_teacher
from fedbus.preparing.statistics.fit_run import read_fit
from fedbus.preparing.statistics.plan_run import check_plan_sources, names_plan, prepare_plan
from fedbus.preparing.visitor_run import check_visitor_sources, prepare_for_visitors
from fedbus.preparing.workspace import Workspace
from fedbus.requests.counts import convert_counts
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import STORED_OBJECTS, PreparedRun, resolve
from fedbus.visitors.settings import with_places


class RunPreparer:
    """Prepares requests. The runs of an experiment share one preparer, so that data and models are built only once.

    Args:
        data_folder: where the datasets of a single request are kept. By default, they are deleted by ``close``, or
            when the program ends.
    """

    def __init__(self, listener: PreparationListener | None = None, data_folder: Path | None = None) -> None:
        self._workspace = Workspace(listener or PreparationListener(), data_folder)
        # This kind remembers its datasets and models for later requests.
        self._on_server = RunOnServer(self._workspace)

    def close(self) -> None:
        """Delete the temporary datasets."""
        self._workspace.close()

    def prepare(
        self, request: RunRequest, before_labels: Callable[[PreparedRun], object] = lambda run: None
    ) -> PreparedRun:
        """Return the config of the requested run, and the folders of its data and model.

        Args:
            before_labels: called with the result before held-out examples are labelled, which can take minutes.

        Raises:
            RunFileError: a setting is unknown or has an invalid value.
            FedbusError: settings contradict each other, or data, model or labeller cannot be used.
        """
        request = with_kind(request, self._workspace.note_once)
        if request.knows_sites or request.is_for_visitors:
            # The number of users is already final: one for each site, or one for each place. So a quorum that counts
            # updates can become a fraction now. For data on the server, this has to wait until they are partitioned.
            draft = with_places(request.draft)
            request = replace(request, draft=convert_counts(draft))
            if STORED_OBJECTS in request.draft:
                # The run file of an earlier run has all settings, and names a model in the object store. Nothing is
                # left to build.
                return resolve(request.draft, request.folder, request.origin)
            run = self._prepare_with_real_users(request)
            before_labels(run)
            return run
        run = self._on_server.prepare(checked_request(request))
        before_labels(run)
        self._on_server.label(run)
        return run

    def fit_shared(self, request: RunRequest, *, needs_artifacts: bool = True) -> dict[str, Any]:
        """Adapt the settings that an experiment's runs share to its data, and return them as the tables of a run file.

        Without ``needs_artifacts``, the data are not read and no model is built.
        """
        return self._on_server.shared_settings(request, needs_artifacts=needs_artifacts).as_tables()

    def _prepare_with_real_users(self, request: RunRequest) -> PreparedRun:
        if request.is_for_visitors:
            return prepare_for_visitors(request, self._workspace)
        if names_plan(request):
            return prepare_plan(request, self._workspace)
        if wants_teacher(request):
            return prepare_with_teacher(request, self._workspace)
        if request.draft.is_on(fields.FIT):
            return prepare_fit(request, self._workspace)
        return prepare_training(request, self._workspace)


def with_kind(request: RunRequest, note: Callable[[str], None]) -> RunRequest:
    """Return the request with the settings of the fit that it names, if any. Refuse sources of another kind of run."""
    check_plan_sources(request)
    if not wants_teacher(request):
        request = read_fit(request, note)
    check_visitor_sources(request)
    return request
