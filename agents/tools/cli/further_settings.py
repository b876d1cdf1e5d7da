"""List the settings of a run that ``fedbus run show`` has no separate row for."""

from __future__ import annotations

from typing import Any

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting_list import file_names, flat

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
    content = config.model_dump(mode="json", exclude=_OTHER_ROWS, exclude_defaults=True, exclude_none=True)
    rows = {key: _text(value) for key, value in flat(file_names(content))}
    if (attack := config.attack) is not None:
        strength = "" if attack.strength is None else f", strength {attack.strength:g}"
        target = f", target {attack.target}" if attack.kind == "backdoor" else ""
        rows = {"attack": f"{attack.kind} by {100 * attack.users:.3g}% of the users{strength}{target}", **rows}
    return rows


def _text(value: object) -> str:
    if isinstance(value, list):
        return ", ".join(map(str, value))
    return f"{value:g}" if isinstance(value, float) else str(value)
