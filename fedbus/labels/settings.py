"""Declare the environment variable of label lists."""

from __future__ import annotations

from pathlib import Path

from pydantic import Field
from pydantic_settings import BaseSettings, SettingsConfigDict


class ReviewSettings(BaseSettings):
    """Settings of the review of labels, from the variables ``FEDBUS_<FIELD>``."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_", env_ignore_empty=True, frozen=True, extra="ignore")

    review_folder: Path = Field(
        default=Path("labels"), description="folder of the lists with the labels of photos, and with your corrections"
    )
