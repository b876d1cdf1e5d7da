"""Flatten the settings of a run into the named values that experiment trackers, such as MLflow, log."""

from __future__ import annotations

from fedbus.agents.core.schemas.setting_tables import flat
from fedbus.runs.views.run import RunView

Setting = bool | int | float | str
SKIPPED_SETTINGS = "training.augmentation"
"""Group of settings to leave out: the ranges of the random changes to augmented copies."""


def settings(view: RunView) -> dict[str, Setting]:
    """Return the run's config with flat names such as ``training.epochs``, without null values and lists.

    The partition and the digests of dataset and artifacts are included, because two runs may differ only in these. So
    are the helpers of a run with secure aggregation.
    """
    assert view.started is not None
    started = view.started
    overrides = {"partition": started.partition, "data": started.dataset.sha256, "artifacts": started.artifacts.sha256}
    if view.has.helpers:
        overrides["protection.helper_names"] = " ".join(view.has.helpers)
        overrides["training.encoding"] = started.config.encoding
    # None removes a setting that does not apply to the run.
    if view.real_users:
        overrides["sites"] = " ".join(view.real_users)
        overrides["images_per_user"] = None
    if not view.has.labels:
        # Sites and the visitors of a website label their examples themselves.
        overrides["labelling"] = None
    if not view.has.pace and started.config.is_endless:
        # A run without a pace waits for visitors. If it is endless, its number of rounds is only a placeholder.
        overrides["rounds"] = None
    values = flat(started.config.model_dump(mode="json") | overrides)
    return {
        name: value
        for name, value in values
        if isinstance(value, Setting) and not name.startswith(f"{SKIPPED_SETTINGS}.")
    }
