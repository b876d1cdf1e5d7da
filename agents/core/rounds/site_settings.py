"""Name the settings that cannot work when fedbus does not control the users' data or their training."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.schemas.run_config import DEFAULT_BATCH_SIZE, Conflict, QuorumSpec, RunConfig
from fedbus.artifacts.task_type_names import OWN_CODE


def site_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the reason and the remedy for each setting that conflicts with sites or own code, or that needs them."""
    if config.code_digest:
        yield from _code_conflicts(config)
    elif config.params:
        yield "`params` passes values to own code, and the run has none", "add `sources.code`"
    if not config.sites:
        if config.skip_alone:
            yield "`skip_alone` is only for runs at sites", "add `sites`, or leave it out"
        return
    training = config.training
    quorum = config.quorum
    labelling = config.labelling
    waits = "a round waits for every connected site"
    simulated = "it is an experiment with simulated users"
    labels = "sites have their own labels"
    shared = "all sites score and export the shared model"
    for key, is_set, why in (
        ("`users`", config.users != len(set(config.sites)), "each site is one user"),
        ("`asynchronous.buffer` or `asynchronous.period_s`", config.asynchronous, waits),
        ("`quorum.grace_s`", quorum.grace_s, waits),
        ("`quorum.extensions`", quorum.extensions != QuorumSpec().extensions, waits),
        ("`attack`", config.attack, simulated),
        ("`training.stragglers.fraction`", training.stragglers, simulated),
        ("`held_back`", config.held_back, "each site holds out examples itself"),
        ("`labelling.provider`", labelling.provider != "truth", labels),
        ("`labelling.error_rate`", labelling.error_rate, labels),
        ("`training.personal`", training.personal, shared),
        ("`training.ditto`", training.ditto, shared),
    ):
        if is_set:
            yield f"a run at sites cannot have {key}: {why}", "leave it out"


def _code_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the conflicts of own code. Training settings other than the defaults would silently have no effect."""
    training = config.training
    for key, is_set in {
        "`training.train_on`": config.steps.select != "all",
        "`training.epochs`": training.epochs > 1,
        "`training.batch_size`": config.steps.batch_size != DEFAULT_BATCH_SIZE,
        "`training.corrections`": training.corrections != "exact",
        "`training.momentum`": training.momentum,
        "`training.weight_decay`": training.weight_decay,
        "`training.proximal`": training.proximal,
    }.items():
        if is_set:
            yield f"own code would ignore {key}", "apply it in the code, and pass its value with `params`"
    if config.kind == OWN_CODE and config.criterion.class_name:
        yield f"`best_by={config.best_by}` needs counts by class, and own code reports means", "omit the class"
