"""Answer the requests of the review page. The caller checks tokens, and finds the list."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.agents.gateway.transport.request_body import InvalidRequestError, read_body
from fedbus.bus.interface import JSON_TYPE
from fedbus.data.class_names import ClassLookup
from fedbus.tools.review.errors import LabelListError
from fedbus.tools.review.label_list import LabelList
from fedbus.tools.review.messages import ListedPhoto, NewCorrections, Review, Saved
from fedbus.tools.review.originals import LARGE_SIDE, from_original
from fedbus.tools.review.photos import THUMBNAIL_SIDE
from fedbus.tools.review.store import NO_CORRECTION, Store

MAX_PHOTOS = 100_000
"""Most photos that the page shows. It reads no longer lists."""
_MAX_BODY = 256 << 10
"""Most bytes of a request. It has room for the most corrections with the longest class names."""


async def get_review(labels: LabelList, _: Request) -> Response:
    """Respond with the ``Review`` of a list, after taking in the edits of its CSV file."""
    review = await asyncio.to_thread(_review, labels)
    return Response(review.model_dump_json(), media_type=JSON_TYPE)


async def post_corrections(labels: LabelList, request: Request) -> Response:
    """Store ``NewCorrections``, and respond once they are on the disk."""
    new = await read_body(request, NewCorrections, _MAX_BODY)
    saved = await asyncio.to_thread(_save, labels, new)
    return Response(saved.model_dump_json(), media_type=JSON_TYPE)


async def get_thumbnail(labels: LabelList, request: Request) -> Response:
    """Respond with the photo whose id is the path's parameter ``photo``. With ``?large``, it has more pixels."""
    side = LARGE_SIDE if "large" in request.query_params else THUMBNAIL_SIDE
    jpeg = await asyncio.to_thread(_photo, labels, request.path_params["photo"], side)
    if jpeg is None:
        return PlainTextResponse("the list has no such photo\n", 404)
    return Response(jpeg, media_type="image/jpeg", headers={"Cache-Control": "no-store"})


def _photo(labels: LabelList, photo: str, side: int) -> bytes | None:
    with labels.opened() as store:
        thumbnail = store.thumbnail(photo)
        original = store.original(photo)
    if thumbnail is None or original is None:
        return thumbnail
    return from_original(*original, thumbnail, side) or thumbnail


def _review(labels: LabelList) -> Review:
    with labels.opened() as store:
        problem = _update_file(labels, store)
        with store.locked():
            run = store.run()
            entries = store.entries()
            corrections = store.corrections()
    if len(entries) > MAX_PHOTOS:
        message = f"the list has {len(entries):,} photos, and the page shows at most {MAX_PHOTOS:,}"
        raise LabelListError(message, hint=f"edit {labels.path} instead")
    lookup = ClassLookup(run.classes)

    def usable_correction(photo: str) -> str | None:
        label = corrections.get(photo, NO_CORRECTION).label
        found = lookup.find(label) if label else ()
        return found[0] if len(found) == 1 else None

    photos = tuple(
        ListedPhoto(
            id=entry.photo,
            file=entry.file,
            label=entry.label,
            is_from_folder=entry.given_by == "folder",
            guess=entry.guess,
            probability=entry.probability,
            doubt=entry.doubt,
            runners_up=json.loads(entry.runners_up),
            correction=usable_correction(entry.photo),
        )
        for entry in entries
    )
    return Review(
        run=run.name,
        file=str(labels.path),
        command=labels.review_command,
        classes=run.classes,
        photos=photos,
        problem=problem,
    )


def _save(labels: LabelList, new: NewCorrections) -> Saved:
    with labels.opened() as store:
        # Edits of the CSV file are older than these corrections, so they go first. A mistake is reported below.
        with suppress(LabelListError):
            labels.take_in_edits(store, lambda sentence: None)
        with store.locked():
            # A class need not be among those of the list, since a later run may have replaced them meanwhile.
            for correction in new.corrections:
                if store.thumbnail(correction.photo) is None:
                    raise InvalidRequestError(f"{labels.path} has no photo {correction.photo}", hint="reload the page")
                store.correct(correction.photo, correction.label)
        return Saved(problem=_update_file(labels, store))


def _update_file(labels: LabelList, store: Store) -> str:
    """Bring the CSV file up to date, and return what the person should know. The page works even if that fails."""
    notes: list[str] = []
    try:
        labels.update_file(store, notes.append)
    except LabelListError as error:
        notes.append(error.with_hint)
    return ". ".join(notes)
