"""List the settings of a run that ``fedbus run show`` has no separate row for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from fedbus.agents.core.schemas.run_config import RunConfig

_OTHER_ROWS: dict[str, Any] = {
    **dict.fromkeys(("seed", "rounds", "users", "images_per_user", "fraction", "kind", "strategy", "attack"), True),
    "quorum": {"fraction", "deadline_s"},
    "labelling": {"provider", "error_rate"},
    "asynchronous": {"buffer", "period_s"},
    "training": {"epochs", "augmentations", "batch_size", "learning_rate", "augmentation", "encoding"},
}
"""Settings that other rows show, by their names in ``RunConfig``."""


def further_settings(config: RunConfig) -> dict[str, str]:
    """Return the attack, and the other settings that differ from their defaults, by their names in run files."""
    # Import it here, because it takes long and other commands of the same module do not need it.
    from fedbus.agents.runtime.run_control.run_file import file_names

    content = config.model_dump(mode="json", exclude=_OTHER_ROWS, exclude_defaults=True, exclude_none=True)
    rows = dict(_leaves(file_names(content)))
    if (attack := config.attack) is not None:
        strength = "" if attack.strength is None else f", strength {attack.strength:g}"
        target = f", target {attack.target}" if attack.kind == "backdoor" else ""
        rows = {"attack": f"{attack.kind} by {100 * attack.users:.3g}% of the users{strength}{target}", **rows}
    return rows


def _leaves(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    for name, value in table.items():
        if isinstance(value, Mapping):
            yield from _leaves(value, f"{prefix}{name}.")
        elif isinstance(value, list):
            yield f"{prefix}{name}", ", ".join(map(str, value))
        else:
            yield f"{prefix}{name}", f"{value:g}" if isinstance(value, float) else str(value)
