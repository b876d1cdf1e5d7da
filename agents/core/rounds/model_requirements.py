"""Check that a run's model supports its strategy and its training methods."""

from __future__ import annotations

from fedbus.agents.core.learning.local_method import personal_parameters
from fedbus.agents.core.rounds.kinds import learning_of, population_of
from fedbus.agents.core.rounds.settings import SettingsConflictError, refuse
from fedbus.agents.core.schemas.corrections import SHORTCUTS
from fedbus.agents.core.schemas.run_config import LocalMethods, RunConfig
from fedbus.agents.core.strategies.registry import class_of, create_strategy
from fedbus.agents.core.strategies.strategy import attributed_to_strategy
from fedbus.artifacts.manifest import VIT_PREFIX, ArtifactManifest

_SHOWN_NAMES = 6
"""Names of parameters in a message, so that it stays short."""


def uses_methods(config: RunConfig) -> bool:
    """Return whether clients train with more than plain SGD."""
    return config.has_control or any(getattr(config.training, name) for name in LocalMethods.model_fields)


def depends_on_model(config: RunConfig) -> bool:
    """Return whether ``check_methods`` can refuse such a run. It checks only models that clients train with ONNX."""
    strategy = class_of(config.strategy)
    return config.has_graph and (strategy.NEEDS_PLAIN_SGD or strategy.NEEDS_LAYERS or uses_methods(config))


def check_methods(config: RunConfig, manifest: ArtifactManifest) -> None:
    """Check the model's optimizer, the shapes that the strategy needs, and the names of personal parameters.

    Methods correct the parameters between two steps. An optimizer with a state, such as AdamW, would not notice. Only
    personal parameters work with every optimizer.

    Raises:
        SettingsConflictError: a method does not work with the model.
    """
    training = config.training
    optimizer = manifest.optimizer
    strategy = class_of(config.strategy)
    needs_sgd = strategy.NEEDS_PLAIN_SGD or any(
        getattr(training, name) for name in LocalMethods.model_fields if name != "personal"
    )
    if needs_sgd and (optimizer.kind != "sgd" or optimizer.proximal):
        found = "a proximal term" if optimizer.kind == "sgd" else f"the optimizer {optimizer.kind}"
        data = population_of(config).data_argument
        raise SettingsConflictError(
            f"the run's methods need a model with plain SGD, and {manifest.name} was built with {found}",
            hint=f"build one: fedbus artifacts build --data {data} --optimizer sgd -o DIR. Then pass "
            "`sources.artifacts=DIR`",
        )
    learning_of(config).check_model(config, manifest)
    if strategy.NEEDS_LAYERS:
        configured = create_strategy(config.strategy, config.strategy_settings)
        with attributed_to_strategy(config.strategy, "conflict_with_model"):
            refuse(configured.conflict_with_model(manifest))
    # Engines can skip patches only for a ViT whose frozen layers are also in the file ``VIT_PREFIX``, in int8.
    if SHORTCUTS[training.corrections].thinning > 1 and VIT_PREFIX not in manifest.files:
        raise SettingsConflictError(
            f"`training.corrections={training.corrections}` needs a ViT whose backbone is int8, and "
            f"{manifest.name} is another model",
            hint="leave it out, or build one: fedbus artifacts build --model NAME --train head --backbone-dtype int8",
        )
    if training.personal:
        _check_personal(training.personal, manifest)


def _check_personal(prefixes: tuple[str, ...], manifest: ArtifactManifest) -> None:
    """Check that each prefix selects a trained parameter, and that some parameters are still shared."""
    names = [tensor.name for tensor in manifest.trainable]

    def selects_any(prefix: str) -> bool:
        return any(name.startswith(prefix) for name in names)

    unknown = [prefix for prefix in prefixes if not selects_any(prefix)]
    is_personal = personal_parameters(manifest.trainable, prefixes)
    if unknown or is_personal is None or is_personal.all():
        shown = ", ".join(names[-_SHOWN_NAMES:]) + (" and others" if len(names) > _SHOWN_NAMES else "")
        problem = f"no trained parameter has a name that begins with {unknown[0]!r}" if unknown else "all are personal"
        raise SettingsConflictError(
            f"`training.personal` selects some of the trained parameters, but {problem}",
            hint=f"pass the beginning of some of these names: {shown}",
        )
