"""Download from a gateway what a reference names.

Small updates that arrive together are stored in one object, so the digest of an update need not be its address.
"""

from __future__ import annotations

import httpx2

from fedbus.bus.interface import part_of
from fedbus.bus.schemas.values import Ref


def path_of(ref: Ref) -> str:
    """Return the path of the object that contains the reference's bytes."""
    return f"/objects/{ref.object_sha256}"


async def download(http: httpx2.AsyncClient, ref: Ref) -> bytes:
    """Return the reference's bytes, checked against its digest."""
    answer = await http.get(path_of(ref))
    content = part_of(answer.raise_for_status().content, ref)
    assert content is not None
    return content
