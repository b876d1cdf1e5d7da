"""Prepare a run in which a teacher labels the sites' photos, from nothing but the names of the classes.

One SigLIP is both teacher and student, so a site passes each photo through one encoder. The teacher is the labeller's,
and travels as data.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

from fedbus.agents.core.labels.teacher_file import teacher_bytes
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.draft import SettingField
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.manifest import load_manifest
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.preparing.models.pretrained import build_pretrained
from fedbus.preparing.own_classes import own_classes
from fedbus.preparing.statistics.fit_run import names_fit
from fedbus.preparing.workspace import Workspace
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun, resolve_and_check
from fedbus.requests.sources import SiteSources

_LABELLED = "leave it out; or, if the sites have labelled all their examples, leave `sources.classes` out"
_AT_SITES = "leave it out; each site names its photos in fedbus site join"
_HINTS: dict[SettingField[Any], str] = {
    **dict.fromkeys((fields.SCHEMA, fields.ARTIFACTS, fields.CODE, fields.INITIAL, fields.PYTHON), _LABELLED),
    **dict.fromkeys((fields.DATA, fields.HELD_OUT, fields.EXAMPLES_PER_USER, fields.PARTITION), _AT_SITES),
}
"""The settings that such a run cannot have."""


def wants_teacher(request: RunRequest) -> bool:
    """Return whether a request for sites names classes, or a model that would find them."""
    if not request.knows_sites or fields.VISITORS in request.draft:
        return False
    return fields.CLASSES in request.draft or _labeller_of(request)[0] == "model"


def _checked_classes(request: RunRequest) -> DescribedClasses:
    """Return the classes. Raise FedbusError if they are unusable, or if another setting rules out a teacher."""
    if not request.is_live:
        raise WrongUsageError(
            "a simulation of sites cannot have a teacher, because their owners review between the rounds",
            hint="use fedbus run start; or simulate one folder of photos, with `sources.data=FOLDER`",
        )
    classes = own_classes(request)
    if classes is None:
        raise WrongUsageError(
            "a labeller at sites needs the names of the classes, and no schema",
            hint="add `sources.classes=scratch,dent,fine`; or, if the sites have labels, leave the labeller out",
        )
    for field, hint in _HINTS.items():
        if field in request.draft:
            raise WrongUsageError(f"a run at sites with `sources.classes` cannot have `{field.key}`", hint=hint)
    if names_fit(request):
        raise WrongUsageError("`sources.classes` is for photos, and needs a SigLIP as `sources.model`", hint=_LABELLED)
    strategy = request.draft.written(fields.STRATEGY)
    if strategy not in (None, CLASS_SUMS):
        raise WrongUsageError(
            f"sites that label their own photos send class sums, and cannot use `strategy={strategy}`", hint=_LABELLED
        )
    provider, _ = _labeller_of(request)
    if provider not in ("", "model"):
        raise WrongUsageError(
            f"only a SigLIP can label photos at sites, and not `labelling.provider={provider}`", hint=_LABELLED
        )
    return classes


def prepare_with_teacher(request: RunRequest, workspace: Workspace) -> PreparedRun:
    """Return the run, after building the encoder and embedding the captions. Neither needs torch."""
    # Imported here, because the hub's client loads slowly.
    from fedbus.agents.labeller.classifiers import open_classifier
    from fedbus.agents.labeller.settings import LabellerSettings
    from fedbus.agents.labeller.zero_shot import ZeroShotClassifier

    classes = _checked_classes(request)
    model = _only_model(request)
    teaching = (fields.STRATEGY.to(CLASS_SUMS), fields.LABELLER.to("model"), fields.LABEL_MODEL.to(model))
    draft = request.draft.changed(*teaching)
    # Validate the settings before the slow build.
    resolve_and_check(draft, request.folder, request.origin)
    _check_is_siglip(model)

    listener = workspace.listener
    min_probability = LabellerSettings().min_probability_of(model)
    with listener.building() as stage:
        folder = build_pretrained(model, classes, report=listener.note, stage=stage, whole_photos=True)
        stage("reading the names of the classes")
        labeller = open_classifier(model, classes.names, min_probability, classes.descriptions)
    assert isinstance(labeller, ZeroShotClassifier)
    run = resolve_and_check(draft.without(fields.SOURCES).changed(fields.ARTIFACTS.to(folder)), origin=request.origin)
    manifest = load_manifest(folder)
    sources = SiteSources(
        folder, manifest, {"classes": manifest.model.classes}, teacher=teacher_bytes(labeller.teacher)
    )
    return replace(run, sources=sources)


def _labeller_of(request: RunRequest) -> tuple[str, str]:
    """Return the provider and its model as they are written. Either can be empty."""
    provider, _, model = str(request.draft.written(fields.LABELLER) or "").partition(":")
    return provider, model or request.draft.get(fields.LABEL_MODEL) or ""


def _only_model(request: RunRequest) -> str:
    """Return the name or the absolute folder of the model, which may be given as student, as teacher or as both."""
    _, teacher = _labeller_of(request)
    student = request.draft.get(fields.MODEL)
    models = {_located(name, request) for name in (teacher, student) if name}
    if len(models) > 1:
        raise WrongUsageError(
            f"at sites, one encoder is both teacher and student, and the run names {teacher} and {student}",
            hint="name only `sources.model`, or neither for SigLIP 2",
        )
    return models.pop() if models else SIGLIP


def _located(model: str, request: RunRequest) -> str:
    folder = request.folder / Path(model).expanduser()
    return str(folder.resolve()) if folder.is_dir() else model


def _check_is_siglip(model: str) -> None:
    """Refuse another model before its weights are downloaded."""
    # Imported here, because the hub's client loads slowly.
    from fedbus.artifacts.siglip.files import has_both_encoders
    from fedbus.artifacts.sources.hub import known_config

    if not has_both_encoders(known_config(model)):
        raise WrongUsageError(
            f"{model} cannot find classes by their names: at sites, that needs a SigLIP with both encoders",
            hint=f"leave the model out for {SIGLIP}; a model for labelled photos needs `sources.like`, and no classes",
        )
