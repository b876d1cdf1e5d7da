"""Receive a run that a researcher has prepared: its settings, and the bytes of all objects that it names.

The request's body is a ``Study`` as one line of JSON, followed by the bytes of the objects in the order in which it
lists them.

Researchers may read every object that their own runs name. So they have to send each one, even if the server has it
already. Otherwise, a researcher could gain access to another run's object merely by naming its digest.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator
from pathlib import Path

from pydantic import ValidationError

from fedbus.agents.core.labels.caption_teacher import MAX_TEACHER_BYTES
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.research import Study
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.request_body import InvalidRequestError
from fedbus.artifacts.code_manifest import parse_manifest
from fedbus.artifacts.manifest import TRAINABLE
from fedbus.bus.interface import JSON_TYPE, reference_to
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES
from fedbus.bus.schemas.object_references import references
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Ref

MAX_STUDY_BYTES = 4 << 30
"""Most bytes of all objects together. The largest model takes 1 GiB, and its frozen layers come on top."""
MAX_DOCUMENT_BYTES = 16 << 20
"""Largest JSON object. The agents parse these in memory."""


class StudyUpload:
    """Reads the body of one request: call ``study``, then ``save_objects``. Both can raise ``InvalidRequestError``."""

    def __init__(self, blocks: AsyncIterator[bytes]) -> None:
        self._blocks = blocks
        self._buffer = b""

    async def study(self) -> Study:
        """Read the first line, and check the sizes that it announces."""
        while b"\n" not in self._buffer:
            if len(self._buffer) > MAX_EVENT_BYTES:
                raise InvalidRequestError(f"the settings of a run have at most {MAX_EVENT_BYTES} bytes")
            self._buffer += await self._next_block()
        line, _, self._buffer = self._buffer.partition(b"\n")
        try:
            study = Study.model_validate_json(line)
        except ValidationError as error:
            raise InvalidRequestError(describe_error(error)) from None
        _check_sizes(study)
        return study

    async def save_objects(self, study: Study, folder: Path) -> None:
        """Write each object into a file with the name of its digest, and check that they name no other objects."""
        for ref in study.objects:
            await self._save(ref, folder / ref.sha256)
        await asyncio.to_thread(_check_complete, study, folder)

    async def _save(self, ref: Ref, path: Path) -> None:
        """Write the next ``ref.size`` bytes of the body to a file, and check that they match the reference."""
        digest = hashlib.sha256()
        with path.open("wb") as file:
            while missing := ref.size - file.tell():
                block = self._buffer or await self._next_block()
                part = block[:missing]
                self._buffer = block[missing:]
                digest.update(part)
                await asyncio.to_thread(file.write, part)
        if ref != reference_to(digest.hexdigest(), ref.size, ref.media_type):
            raise InvalidRequestError(f"the request does not contain the object {ref.name}")

    async def _next_block(self) -> bytes:
        if (block := await anext(self._blocks, None)) is None:
            raise InvalidRequestError("the request ends before its last object")
        return block


def _check_sizes(study: Study) -> None:
    if sum(ref.size for ref in study.objects) > MAX_STUDY_BYTES:
        raise InvalidRequestError(f"the files of a run have at most {MAX_STUDY_BYTES >> 30} GiB")
    documents = [study.dataset, study.artifacts, *(ref for ref in study.objects if ref.media_type == JSON_TYPE)]
    if any(ref.size > MAX_DOCUMENT_BYTES for ref in documents):
        raise InvalidRequestError(f"a schema or a manifest has at most {MAX_DOCUMENT_BYTES >> 20} MiB")
    if study.teacher and study.teacher.size > MAX_TEACHER_BYTES:
        raise InvalidRequestError(f"a teacher has at most {MAX_TEACHER_BYTES >> 20} MiB")


def _check_complete(study: Study, folder: Path) -> None:
    """Check that dataset and manifest refer to no object that was not sent, and that the weights fit the model."""
    content = (folder / study.artifacts.sha256).read_bytes()
    try:
        dataset = RunDataset.model_validate_json((folder / study.dataset.sha256).read_bytes())
        manifest = parse_manifest(study.config.kind, content, study.config.fit)
        listed = {reference.ref for reference in references(ManifestFiles.model_validate_json(content))}
    except ValidationError as error:
        raise InvalidRequestError(describe_error(error)) from None
    # Sites keep their examples, so a valid dataset refers to no other object than its teacher.
    has_other_objects = any(references(dataset.model_copy(update={"teacher": None})))
    if has_other_objects or dataset.teacher != study.teacher or listed != set(study.files):
        raise InvalidRequestError("the run names objects that the request does not contain")
    if TRAINABLE not in manifest.files or manifest.files[TRAINABLE].size != study.base_model.size:
        raise InvalidRequestError("the first model does not fit its manifest")
