"""Tell from a run's labels whether an own labeller has made them. The run's settings need not say so."""

from __future__ import annotations

from typing import Protocol, get_args

from fedbus.agents.core.schemas.run_config import OWN_LABELLER, LabelSource

BUILT_IN_PROVIDERS = frozenset(get_args(LabelSource)) - {OWN_LABELLER}


class Labelled(Protocol):
    """An ``images.labelled``, or a summary of such events."""

    @property
    def provider(self) -> str:
        """The source of the labels."""

    @property
    def model(self) -> str | None:
        """The name of the model or program that has labelled."""


def own_labeller_of(labels: Labelled | None) -> str:
    """Return the name of the own labeller behind these labels, or an empty text."""
    if labels is None or labels.provider in BUILT_IN_PROVIDERS:
        return ""
    return labels.model or labels.provider
