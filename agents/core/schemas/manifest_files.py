"""Read the list of files in a model's manifest as references to stored objects, and ignore its other fields."""

from __future__ import annotations

from typing import Annotated

from pydantic import BaseModel, BeforeValidator

from fedbus.bus.schemas.payload import BULK
from fedbus.bus.schemas.values import Ref


def _ref_of_file(file: object) -> object:
    """Convert a manifest's entry for a file, which has a path in the folder, to the reference of its object."""
    if not isinstance(file, dict):
        return file
    described = {key: file[key] for key in ("size", "sha256", "media_type") if key in file}
    return {"name": f"sha256-{file.get('sha256')}", **described}


class ManifestFiles(BaseModel):
    """The files that a manifest of training artifacts lists. Null stands for a file that the model does not have."""

    files: Annotated[dict[str, Annotated[Ref, BeforeValidator(_ref_of_file)] | None], BULK] = {}
