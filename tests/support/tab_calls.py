"""A run with the tiny teacher, and Python in a tab as the page calls it."""

from __future__ import annotations

import json
from collections.abc import Buffer, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.teacher_file import teacher_bytes
from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.agents.core.rounds.task_specs import learning_rate_of, round_spec
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.labeller.classifiers import open_classifier
from fedbus.artifacts.manifest import ArtifactManifest, load_manifest
from fedbus.class_sums.taught import TaughtSums
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.preparing.models.pretrained import build_pretrained
from fedbus.sites.tab.calls import Calls
from tests.support.builders import config, ref_of, run_started
from tests.support.photo_sites import CLASSES

SITE = "lyon"
COORDINATOR = "https://fl.example"
START_ID = "first"


@dataclass(frozen=True)
class TaughtRun:
    started: RunStarted
    dataset: RunDataset
    manifest: ArtifactManifest
    teacher: CaptionTeacher
    artifacts: Path

    @classmethod
    def of(cls, model: str) -> TaughtRun:
        """Return a run of nine rounds with the model that ``write_teacher`` has written."""
        artifacts = build_pretrained(model, DescribedClasses(CLASSES, {}), report=lambda _: None, whole_photos=True)
        teacher = open_classifier(model, CLASSES, 0).teacher
        users = (UserShard(user=SITE, shard=None),)
        dataset = RunDataset(classes=CLASSES, users=users, held_out=None, teacher=ref_of(teacher_bytes(teacher)))
        settings = {"sites": [SITE], "strategy": "class-sums", "labelling": {"provider": "model", "model": model}}
        started = run_started(RunConfig.model_validate(config(rounds=9, users=1).model_dump() | settings))
        return cls(started, dataset, load_manifest(artifacts), teacher, artifacts)

    def spec(self, number: int = 1) -> TaskSpec:
        started = self.started
        spec = round_spec(started, number, started.base_model, learning_rate_of(started.config, number))
        return spec.model_copy(update={"sums": TaughtSums.size(HeadShape(len(CLASSES), self.teacher.width))})

    def model(self) -> bytes:
        """Return the teacher as a model of the run."""
        weights = np.zeros(self.manifest.trainable_count, "<f4")
        weights[: self.teacher.captions.size] = self.teacher.captions.ravel()
        return weights.tobytes()


class RefusedError(Exception):
    """Its text is the problem, and then the message."""


class Tab:
    """Stores sides, labels and groups, as the page does."""

    def __init__(self, run: TaughtRun, secret: bytes = bytes(16)) -> None:
        self._calls = Calls()
        self._secret = secret
        self.sides: dict[str, Any] = {}
        self.corrections: list[dict[str, Any]] = []
        self.groups = b""
        tensors = run.teacher.tensors()
        shapes = [tensors["captions"].shape, tensors["broad_captions"].shape]
        opening = {"site": SITE, "coordinator": COORDINATOR, "start_id": START_ID, "teacher_shapes": shapes}
        documents = (document.model_dump_json().encode() for document in (run.started, run.dataset, run.manifest))
        self.study, _ = self.call("open", opening, *documents, *(tensor.tobytes() for tensor in tensors.values()))

    def call(self, method: str, message: Mapping[str, Any], *buffers: Buffer) -> tuple[Any, list[bytes]]:
        text, results = self._calls(method, json.dumps(message), buffers)
        reply = json.loads(text)
        if refusal := reply.get("refusal"):
            raise RefusedError(f"{refusal['problem']}: {refusal['message']}")
        return reply["answer"], results

    def add(self, ids: Sequence[str], features: NDArray[np.float32], sketches: NDArray[np.uint8]) -> Any:
        return self.call("add", {"ids": ids}, features.tobytes(), sketches.tobytes())[0]["guesses"]

    def arrange(self, files: Sequence[tuple[str, str]]) -> Any:
        """List these pairs of a path and an id."""
        folder = {"files": [{"path": path, "photo": photo} for path, photo in files], "sides": [*self.sides.values()]}
        listed, _ = self.call("list", folder, self._secret)
        self.sides |= {side["photo"]: side for side in listed["sides"]}
        return listed

    def label(self, photo: str, label: str | None) -> None:
        self.corrections.append({"photo": photo, "label": label, "number": len(self.corrections) + 1})

    def review(self) -> Any:
        return self.call("review", {"corrections": self.corrections})[0]

    def outlook(self) -> Any:
        return self.call("outlook", {"corrections": self.corrections}, self.groups)[0]

    def sums(self) -> tuple[int, NDArray[np.int64]]:
        summed, (sums, *changed) = self.call("sums", {"corrections": self.corrections}, self.groups)
        self.groups = changed[0] if changed else self.groups
        return summed["examples"], np.frombuffer(sums, "<i8")

    def scores(self, model: bytes, number: int = 1) -> Any:
        asked = {"round": number, "unconfirmed": [2], "corrections": self.corrections}
        return self.call("scores", asked, model, self.groups)[0]
