"""A researcher's run has only objects whose bytes the request contains, however its blocks are cut."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.research import Study
from fedbus.agents.runtime.request_body import InvalidRequestError
from fedbus.dashboard.control.study_upload import MAX_DOCUMENT_BYTES, MAX_STUDY_BYTES, StudyUpload
from tests.support.builders import ANY_REF, BASE, BASE_REF, ref_of
from tests.support.code_study import CONFIG, DATASET, MANIFEST, WEIGHTS

CONTENTS = {
    "dataset": DATASET.model_dump_json().encode(),
    "artifacts": MANIFEST.model_dump_json().encode(),
    "base_model": BASE.tobytes(),
}
WITH_EXAMPLES = DATASET.model_copy(update={"classes": ("a", "b"), "held_out": ANY_REF})
OTHER_FILE = WEIGHTS.model_copy(update={"sha256": ANY_REF.sha256, "size": ANY_REF.size})
WITH_OTHER_FILE = MANIFEST.model_copy(update={"files": MANIFEST.files | {"other": OTHER_FILE}})


def body_of(contents: dict[str, bytes] = CONTENTS, **named: object) -> bytes:
    refs = {name: ref_of(content) for name, content in contents.items()}
    study = Study(**{"run": "heart", "config": CONFIG, "files": (BASE_REF,)} | refs | named)
    return study.model_dump_json().encode() + b"\n" + b"".join(contents.values())


async def saved(body: bytes, folder: Path, block: int = 1 << 16) -> dict[str, bytes]:
    async def blocks() -> AsyncIterator[bytes]:
        for start in range(0, len(body), block):
            yield body[start : start + block]

    upload = StudyUpload(blocks())
    await upload.save_objects(await upload.study(), folder)
    return {path.name: path.read_bytes() for path in folder.iterdir()}


@pytest.mark.parametrize("block", [37, 1 << 16])
async def test_each_object_arrives_under_its_digest(tmp_path: Path, block: int) -> None:
    assert await saved(body_of(), tmp_path, block) == {ref_of(text).sha256: text for text in CONTENTS.values()}


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (body_of()[:-1], "ends before"),
        (body_of()[:-1] + b"x", "not contain the object"),
        (body_of(base_model=BASE_REF.model_copy(update={"name": ANY_REF.name})), "not contain the object"),
        (body_of(CONTENTS | {"dataset": WITH_EXAMPLES.model_dump_json().encode()}), "names objects"),
        (body_of(CONTENTS | {"artifacts": WITH_OTHER_FILE.model_dump_json().encode()}), "names objects"),
        (body_of(CONTENTS | {"base_model": b"four"}) + BASE.tobytes(), "does not fit"),
        (body_of(base_model=ANY_REF.model_copy(update={"size": MAX_STUDY_BYTES})), "GiB"),
        (body_of(dataset=ANY_REF.model_copy(update={"size": MAX_DOCUMENT_BYTES + 1})), "MiB"),
    ],
    ids=lambda value: value if isinstance(value, str) else "body",
)
async def test_an_incomplete_or_oversized_study_is_refused(tmp_path: Path, body: bytes, reason: str) -> None:
    with pytest.raises(InvalidRequestError, match=reason):
        await saved(body, tmp_path)
