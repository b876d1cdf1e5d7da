"""Describe the wheel that a gateway offers to sites."""

from __future__ import annotations

from pydantic import BaseModel, Field

SITE_WHEEL_PATH = "/fedbus-site.json"


class SiteWheelInfo(BaseModel, frozen=True):
    """The response to ``GET /fedbus-site.json``.

    An invitation puts these values into a command, so they have no character that a shell would interpret.
    """

    file: str = Field(pattern=r"^[A-Za-z0-9_.+-]+\.whl$", max_length=255, description="file name and path of the wheel")
    sha256: str = Field(pattern=r"^[0-9a-f]{64}$", description="digest of that file")
