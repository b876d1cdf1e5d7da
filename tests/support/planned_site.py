"""A site that a test asks for a plan as a coordinator would, without a gateway between them."""

from __future__ import annotations

import tempfile
from dataclasses import replace
from pathlib import Path

from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.rounds.task_specs import round_spec
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.fit_manifest import StudyManifest
from fedbus.artifacts.manifest import TRAINABLE
from fedbus.data.sites.summary import Summary
from fedbus.preparing.statistics.fit_start import model_file
from fedbus.sites.approvals.study_request import SiteTerms, run_request
from fedbus.sites.learner import LocalTask, SiteRun, SiteSetup
from fedbus.sites.learners.opening import first_summary, open_learner, participant_with
from fedbus.statistics.plans.reading import checked_plan
from fedbus.statistics.studies.fit import StudyFit
from fedbus.statistics.studies.model import first_model
from tests.support.builders import ANY_REF
from tests.support.resolving import resolve_choices

SITES = ("bern", "lyon", "oslo")
DEFAULTS = resolve_choices({}).config


def plan_of(text: str, data: Path):
    """Read a plan for three sites that all have the same table."""
    path = data.with_name("plan.toml")
    path.write_text(text)
    summary = Summary.model_validate_json(first_summary(SiteSetup(data)))
    return checked_plan(path, dict.fromkeys(SITES, summary), SITES, is_masked=False, note=lambda sentence: None).plan


class PlannedSite:
    """A new run at the site in the folder of its data. ``decision`` has fields of ``SiteRun``."""

    def __init__(self, setup: SiteSetup, plan, share_min_count=None, **decision) -> None:
        self.setup = setup
        self.base = first_model(plan_of(plan, setup.data) if isinstance(plan, str) else plan)
        folder = Path(tempfile.mkdtemp(dir=setup.data.parent))
        (folder / "base").write_bytes(self.base.to_bytes())
        manifest = StudyManifest(name="study", analyses=1, files={TRAINABLE: model_file(self.base.to_bytes())})
        settings = {"fit": "plan", "kind": "study", "users": 3, "sites": SITES, "share_min_count": share_min_count}
        self.config = DEFAULTS.model_copy(update=settings)
        refs = dict.fromkeys(("artifacts", "base_model", "dataset"), ANY_REF)
        started = RunStarted.model_construct(run="study", config=self.config, config_digest="0" * 64, users=3, **refs)
        run = SiteRun("lyon", started, RunDataset.model_construct(), manifest, folder, lambda ref: folder / "base")
        self.run = replace(run, site_folder=setup.data.parent, **decision)
        self.restart()

    def restart(self, **decision) -> None:
        self.run = replace(self.run, **decision)
        self.site = participant_with(self.setup, self.run, open_learner(self.setup, self.run))
        self.admission = self.site.learner.admission

    @property
    def request(self):
        return run_request(SiteTerms("https://fl.example", self.setup, ClientPolicy()), self.run, "first")

    @property
    def remarks(self):
        return {(remark.kind, remark.column, remark.analyses) for remark in self.site.joined.fit.remarks}

    def sums(self, model):
        task = LocalTask(round_spec(self.run.started, 1, ANY_REF, 0.1), 1, lambda: None)
        return self.site.learner.train(model.to_bytes(), task).sums / UNIT

    def answered(self, **progress):
        """Ask for the first sums of all analyses, whatever the site has said. Return those that it sends, by index."""
        model = replace(self.base, progress=self.base.progress.model_copy(update={"rounds": 1, **progress}))
        blocks = StudyFit(self.config).layout_of(model).blocks(self.sums(model))
        return {index: sums.tolist() for index, causes, sums in blocks if not causes}
