"""Choose class sums for a new linear head on a frozen backbone, unless the request rules them out."""

from __future__ import annotations

from pathlib import Path

from fedbus.agents.core.rounds.protected_settings import ProtectionConflictError
from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.artifacts.manifest import load_manifest
from fedbus.class_sums.linear_head import linear_head_of
from fedbus.class_sums.settings import OPTION, NoLinearHeadError, head_shape
from fedbus.data.wording import Note, number_of
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import resolve_and_check


class _Obstacle(Exception):
    """Class sums would refuse or ignore a part of the request. The argument is the reason."""


def has_new_linear_head(artifacts: Path) -> bool:
    """Return whether a model trains only a linear head, which has seen no example."""
    manifest = load_manifest(artifacts, verify=False)
    return manifest.has_new_head and linear_head_of(manifest) is not None


def allows_class_sums(request: RunRequest) -> bool:
    """Return whether the settings leave the strategy open and suit class sums. The model need not be built yet."""
    try:
        return fields.STRATEGY not in request.draft and bool(_config_with_class_sums(request))
    except _Obstacle:
        return False


def with_head_strategy(request: RunRequest, artifacts: Path, note: Note) -> RunRequest:
    """Return the request with class sums if they are the default for its model, and announce the choice."""
    if fields.STRATEGY in request.draft or not has_new_linear_head(artifacts):
        return request
    try:
        config = _config_with_class_sums(request, artifacts)
    except _Obstacle as obstacle:
        note(f"clients train the head with `strategy=fedavg`, because {obstacle}")
        return request
    note(f"the new head uses {OPTION}, which learns it from one pass over the examples")
    rounds = request.draft.get(fields.ROUNDS)
    if rounds is not None and rounds > config.rounds:
        needed = number_of(config.rounds, "rounds")
        note(f"the run ends after {needed}, because `rounds={rounds}` would give the same model")
    return request.changed(fields.STRATEGY.to(CLASS_SUMS))


def _config_with_class_sums(request: RunRequest, artifacts: Path | None = None) -> RunConfig:
    """Return the config that the request would have with class sums, or raise _Obstacle."""
    draft = request.draft.changed(fields.STRATEGY.to(CLASS_SUMS))
    if request.needs_training:
        raise _Obstacle(f"{OPTION} would take no training steps")
    if draft.is_on(fields.TRAINING) or draft.is_on(fields.STRATEGY_SETTINGS):
        raise _Obstacle(f"{OPTION} would ignore the chosen settings of the training")
    if artifacts:
        draft = draft.without(fields.MODEL).changed(fields.ARTIFACTS.to(artifacts.absolute()))
    try:
        config = resolve_and_check(draft, request.folder, request.origin).config
        if artifacts:
            head_shape(config, load_manifest(artifacts, verify=False))
    except (SettingsConflictError, ProtectionConflictError, NoLinearHeadError) as error:
        raise _Obstacle(error.message) from None
    if config.quorum.fraction < 1 and not config.population.keeps_coming:
        raise _Obstacle(f"{OPTION} asks each user once, and would lose those who miss the quorum")
    return config
