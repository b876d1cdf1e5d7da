"""Check that the methods of a run, such as momentum, fit its model."""

from __future__ import annotations

from fedbus.agents.core.learning.local_method import personal_parameters
from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas.local_training import LocalMethods
from fedbus.agents.core.schemas.run_config import FEDNOVA, SCAFFOLD, RunConfig
from fedbus.agents.core.strategies.whitened import MAX_FEATURES, Whitened
from fedbus.artifacts.manifest import ArtifactManifest

SHOWN_NAMES = 6
"""Names of parameters in a message, so that it stays short."""


def uses_methods(config: RunConfig) -> bool:
    """Return whether clients train with more than plain SGD."""
    return config.strategy == SCAFFOLD or any(getattr(config.training, name) for name in LocalMethods.model_fields)


def depends_on_model(config: RunConfig) -> bool:
    """Return whether ``check_methods`` can refuse a run with these settings."""
    return config.strategy in (FEDNOVA, Whitened.NAME) or uses_methods(config)


def check_methods(config: RunConfig, manifest: ArtifactManifest) -> None:
    """Check the model's optimizer, the shapes that the strategy needs, and the names of personal parameters.

    Methods correct the parameters between two steps. An optimizer with a state, such as AdamW, would not notice. Only
    personal parameters work with every optimizer. FedNova has to know how far so many steps move a client.

    Raises:
        SettingsConflictError: a method does not work with the model.
    """
    training, optimizer = config.training, manifest.optimizer
    needs_sgd = config.strategy in (SCAFFOLD, FEDNOVA) or any(
        getattr(training, name) for name in LocalMethods.model_fields if name != "personal"
    )
    if needs_sgd and (optimizer.kind != "sgd" or optimizer.proximal):
        found = "a proximal term" if optimizer.kind == "sgd" else f"the optimizer {optimizer.kind}"
        raise SettingsConflictError(
            f"the run's methods need a model with plain SGD, and {manifest.name} was built with {found}",
            hint="build one: fedbus artifacts build --data DATASET --optimizer sgd -o DIR. Then pass --artifacts DIR",
        )
    if config.strategy == Whitened.NAME:
        _check_head(Whitened.model_validate(config.strategy_settings), manifest)
    if not training.personal:
        return
    names = [tensor.name for tensor in manifest.trainable]
    unknown = [start for start in training.personal if not any(name.startswith(start) for name in names)]
    own = personal_parameters(manifest.trainable, training.personal)
    if unknown or own is None or own.all():
        shown = ", ".join(names[-SHOWN_NAMES:]) + (" and others" if len(names) > SHOWN_NAMES else "")
        problem = f"no trained parameter has a name that begins with {unknown[0]!r}" if unknown else "all are personal"
        raise SettingsConflictError(
            f"--personal selects some of the trained parameters, but {problem}",
            hint=f"pass the beginning of some of these names: {shown}",
        )


def _check_head(strategy: Whitened, manifest: ArtifactManifest) -> None:
    shapes = [tensor.shape for tensor in manifest.trainable]
    if strategy.fits(shapes):
        return
    classes = len(manifest.model.classes)
    if strategy.model_copy(update={"classes": classes}).fits(shapes):
        raise SettingsConflictError(
            f"the strategy {strategy.NAME} is set to {strategy.classes} classes, and {manifest.name} has {classes}",
            hint=f"pass --strategy-set classes={classes}",
        )
    raise SettingsConflictError(
        f"the strategy {strategy.NAME} needs a model that trains only a linear head, with no more inputs than "
        f"classes and at most {MAX_FEATURES}; {manifest.name} is no such model",
        hint="use --strategy anchored, which also forgets less than fedavg",
    )
