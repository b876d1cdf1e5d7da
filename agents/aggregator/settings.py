"""The settings of the aggregator that come from the environment."""

from __future__ import annotations

from pydantic import Field
from pydantic_settings import BaseSettings, SettingsConfigDict

SPLIT_MB = 1_000
"""Megabytes of a round's updates from which several aggregators each add up a part of them.

Below this size, one aggregator finishes the whole sum sooner than several could exchange their partial sums."""


class AggregatorSettings(BaseSettings):
    """Each field comes from ``FEDBUS_AGGREGATOR_<FIELD>``."""

    model_config = SettingsConfigDict(
        env_prefix="FEDBUS_AGGREGATOR_", env_ignore_empty=True, frozen=True, extra="ignore"
    )

    split_mb: float = Field(
        default=SPLIT_MB,
        ge=0,
        description="megabytes of a round's updates from which [several "
        "aggregators](../operate/scale_out.md#several-instances-of-an-agent) split it",
    )
