"""Answer the requests of the review page. The caller checks tokens, and finds the list.

They use Starlette's threads. Requests can wait seconds for the list, and must not use the threads that a site needs.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.agents.runtime.request_body import InvalidRequestError, read_body
from fedbus.bus.interface import JSON_TYPE
from fedbus.labels.errors import LabelListError
from fedbus.labels.kept_adviser import adviser_of
from fedbus.labels.label_list import LabelList
from fedbus.labels.listing import NO_CORRECTION
from fedbus.labels.messages import Advice, NewCorrection, NewCorrections, Review, Saved
from fedbus.labels.originals import LARGE_SIDE, from_original
from fedbus.labels.photos import THUMBNAIL_SIDE
from fedbus.labels.store import Store

MAX_PHOTOS = 100_000
"""Most photos that the page shows. It reads no longer lists."""
_MAX_BODY = 256 << 10
"""Most bytes of a request. It has room for the most corrections with the longest class names."""


async def get_review(labels: LabelList, _: Request) -> Response:
    """Respond with the ``Review`` of a list, after taking in the edits of its CSV file."""
    review = await run_in_threadpool(_review, labels)
    return Response(review.model_dump_json(), media_type=JSON_TYPE)


async def post_corrections(labels: LabelList, request: Request) -> Response:
    """Store ``NewCorrections``, and respond once they are on the disk."""
    new = await read_body(request, NewCorrections, _MAX_BODY)
    saved = await run_in_threadpool(_save, labels, new)
    return Response(saved.model_dump_json(), media_type=JSON_TYPE)


async def get_thumbnail(labels: LabelList, request: Request) -> Response:
    """Respond with the photo whose id is the path's parameter ``photo``. With ``?large``, it has more pixels."""
    side = LARGE_SIDE if "large" in request.query_params else THUMBNAIL_SIDE
    jpeg = await run_in_threadpool(_photo, labels, request.path_params["photo"], side)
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
        if (count := len(store.entries())) > MAX_PHOTOS:
            message = f"the list has {count:,} photos, and the page shows at most {MAX_PHOTOS:,}"
            raise LabelListError(message, hint=f"edit {labels.path} instead")
        if not count:
            raise LabelListError(f"{labels.path} has no photos yet", hint="let the run finish, and reload this page")
        file = _CsvFile(labels, store)
        with store.locked():
            adviser = adviser_of(store)
            corrections = store.corrections()
            advice = adviser.advice(corrections)
            file.write(advice)
    adviser.prepare()
    review = adviser.review(corrections, advice)
    return review.model_copy(
        update={"file": str(labels.path), "command": labels.review_command, "problem": file.problem}
    )


def _save(labels: LabelList, new: NewCorrections) -> Saved:
    with labels.opened() as store:
        # Edits of the CSV file are older than these corrections, so they go first.
        file = _CsvFile(labels, store)
        with store.locked():
            numbers = tuple(_store_correction(labels, store, correction) for correction in new.corrections)
        with store.locked():
            advice = adviser_of(store).advice(store.corrections(), new.looking_at)
            file.write(advice)
    return Saved(numbers=numbers, advice=advice, problem=file.problem)


def _store_correction(labels: LabelList, store: Store, new: NewCorrection) -> int | None:
    if not store.has_listed(new.photo):
        raise InvalidRequestError(f"{labels.path} has no photo {new.photo}", hint="reload the page")
    if new.replaces is not None and new.replaces != store.corrections().get(new.photo, NO_CORRECTION).number:
        return None
    # A class need not be among those of the list, since a later run may have replaced them meanwhile.
    return store.correct(new.photo, new.label)


class _CsvFile:
    """Takes in the edits of the CSV file, and writes it again. The page works even if that fails."""

    def __init__(self, labels: LabelList, store: Store) -> None:
        self._labels = labels
        self._store = store
        self._notes: list[str] = []
        self._read: bytes | None = None
        with self._noting_errors():
            self._read = labels.take_in_edits(store, self._notes.append)

    @property
    def problem(self) -> str:
        """What the person should know."""
        return ". ".join(self._notes)

    def write(self, advice: Advice) -> None:
        """Write the file in the page's order, unless it has a mistake."""
        if self._read is not None:
            with self._noting_errors():
                self._labels.write_advised(self._store, self._read, advice, self._notes.append)

    @contextmanager
    def _noting_errors(self) -> Iterator[None]:
        try:
            yield
        except LabelListError as error:
            self._notes.append(error.with_hint)
