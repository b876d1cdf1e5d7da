"""Read a run for a tab, and refuse it before any work if a tab cannot take part."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.fits import MAX_SUMS
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.class_sums.linear_head import MAX_FEATURES, linear_head_of
from fedbus.class_sums.taught import TaughtSums
from fedbus.data.wording import one_line
from fedbus.sites.approvals import request_lines
from fedbus.sites.approvals.task_checks import check_task, most_models
from fedbus.sites.learner import SiteProblemError, SiteSetup, parsing
from fedbus.sites.photos import screen
from fedbus.sites.tab.messages import AskedTask, Opening, Study

CHOICES = SiteSetup(data=Path())
"""A tab has no options, so it has the defaults of a site. Its photos are in no folder."""
_WORDS_LINE = "words: the site is your browser, the sums are your summary, and the teacher makes the first guesses"
_CODE_LINE = "code: the coordinator serves this page, and so the code that sees your photos and keeps these terms"
_NEW_RUN = "ask the coordinator to start the run again"
_OTHER_WAY = "ask the coordinator for a run on unlabelled photos, or for an invitation to a site with Python"


@dataclass(frozen=True, eq=False)
class TabRun:
    """A run in which a tab can take part."""

    opening: Opening
    started: RunStarted
    dataset: RunDataset
    manifest: ArtifactManifest
    teacher: CaptionTeacher

    @classmethod
    def read(
        cls, opening: Opening, start: bytes, dataset: bytes, manifest: bytes, teacher: Mapping[str, NDArray[Any]]
    ) -> TabRun:
        """Check the coordinator's documents. Raise FedbusError if a tab cannot take part."""
        with parsing("this page cannot read the run"):
            started = RunStarted.model_validate_json(start)
            _check_kind(started.config, opening.site)
            documents = RunDataset.model_validate_json(dataset), ArtifactManifest.model_validate_json(manifest)
        if documents[0].teacher is None:
            raise SiteProblemError("failed", "the run has no teacher", hint=_NEW_RUN)
        run = cls(opening, started, *documents, CaptionTeacher.of_tensors(teacher))
        run._check_model()
        return run

    def _check_model(self) -> None:
        model = self.manifest.model
        shape = linear_head_of(self.manifest) if isinstance(model, ImageSpec) else None
        if shape is None or tuple(model.classes) != self.classes:
            raise SiteProblemError("failed", "the run's model does not sort photos into its classes", hint=_NEW_RUN)
        if shape.features > MAX_FEATURES or TaughtSums.size(shape) > MAX_SUMS:
            raise SiteProblemError("too_large", "the run's model is too large", hint=_NEW_RUN)
        self.teacher.check_fit(self.classes, shape.features)

    @property
    def classes(self) -> tuple[str, ...]:
        """The run's classes, whose order all indices follow."""
        return self.dataset.classes

    @property
    def shape(self) -> HeadShape:
        """That of the shared model."""
        return HeadShape(len(self.classes), self.teacher.width)

    def study(self) -> Study:
        """Return what the owner has to approve."""
        started, config, coordinator = self.started, self.started.config, self.opening.coordinator
        lines = [
            _WORDS_LINE,
            request_lines.asker_line(started, coordinator),
            *screen.class_lines(request_lines.all_names(self.classes)),
            f"model: {request_lines.model_in_words(started, self.manifest)}",
            _CODE_LINE,
            *screen.taught_lines(CHOICES, config, has_options=False),
            request_lines.noise_line(started),
            request_lines.mask_line(started, pins=(), has_options=False),
            screen.sites_line(config),
        ]
        choices = {"min_count": CHOICES.min_count}
        content = request_lines.run_content(self.opening.start_id, started, self.dataset, choices)
        return Study(
            run=started.run,
            by=one_line(request_lines.asker_of(started)),
            classes=self.classes,
            width=self.teacher.width,
            digest=request_lines.request_digest(started.run, coordinator, content),
            lines=tuple(map(one_line, lines)),
            is_masked=config.protection is not None,
            min_count=CHOICES.min_count,
            most_tasks=config.rounds,
            most_models=most_models(started),
        )

    def admit(self, task: AskedTask, spec_json: bytes) -> str:
        """Return the digest of a task. Raise SiteProblemError if it departs from the run."""
        with parsing("this page cannot read the task"):
            spec = TaskSpec.model_validate_json(spec_json)
        check_task(self.started, task.round, spec, task.helpers, has_state=task.has_state)
        if spec.sums != TaughtSums.size(self.shape):
            raise SiteProblemError("failed", "the task does not ask for the sums of the run's head", hint=_NEW_RUN)
        return hashlib.sha256(f"{task.round} {task.seed} ".encode() + spec_json).hexdigest()

    def head_of(self, model: bytes) -> NDArray[np.float32]:
        """Return the weights [classes, features] of one of the run's models. Its biases are zeros."""
        if len(model) != self.manifest.trainable_count * np.dtype("<f4").itemsize:
            raise SiteProblemError("failed", "a model of the run does not have the size of its head", hint=_NEW_RUN)
        head = np.frombuffer(model, "<f4", self.shape.classes * self.shape.features).reshape(self.shape)
        if not np.isfinite(head).all():
            raise SiteProblemError("failed", "a model of the run has values that are not finite", hint=_NEW_RUN)
        return head


def _check_kind(config: RunConfig, site: str) -> None:
    if site not in config.sites:
        raise SiteProblemError("other_run", "this run does not include your site", hint="tell the coordinator")
    if config.code_digest:
        raise SiteProblemError("other_code", "this run needs a program, which a browser cannot run", hint=_OTHER_WAY)
    if not config.teaches_sites:
        message = "this run needs tables, texts or labelled photos, and a browser takes only runs on unlabelled photos"
        raise SiteProblemError("unfit_data", message, hint=_OTHER_WAY)
    if config.row_epsilon is not None:
        raise SiteProblemError("needs_noise", "this run needs noise, which a browser does not add", hint=_OTHER_WAY)
