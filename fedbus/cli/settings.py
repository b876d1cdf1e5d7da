"""Settings of commands, read from environment variables."""

from __future__ import annotations

from pathlib import Path

from pydantic import Field
from pydantic_settings import BaseSettings, SettingsConfigDict


class SampleSettings(BaseSettings):
    """Settings of ``fedbus data sample``. Each field is read from ``FEDBUS_<FIELD>``.

    Attributes:
        fashion_mnist: folder with the four files of Fashion-MNIST, for the sample ``vectors``.
    """

    model_config = SettingsConfigDict(env_prefix="FEDBUS_", env_ignore_empty=True, frozen=True, extra="ignore")

    fashion_mnist: Path | None = Field(
        default=None,
        description="folder with the four files of Fashion-MNIST, for `fedbus data sample vectors`. Default: "
        "`/usr/share/datasets/fashion-mnist`, or 4,000 bundled images if it does not exist",
    )
