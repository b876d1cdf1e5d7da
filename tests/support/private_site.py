"""A site with a privacy budget, which a test asks as a coordinator would, without a gateway between them."""

from __future__ import annotations

import hashlib
import tempfile
from pathlib import Path

import numpy as np
import pandas as pd

from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.privacy.masks import key_stream
from fedbus.agents.core.rounds.task_specs import round_spec
from fedbus.agents.core.schemas.events import RunStarted, TaskAssigned
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.interface import JSON_TYPE, reference_to
from fedbus.data.sites.schema_files import read_schema
from fedbus.data.tables.schema import ClassLabel, NumberColumn, SchemaFile
from fedbus.preparing.sites.site_model import dataset_fields
from fedbus.preparing.statistics.fit_start import write_fit
from fedbus.sites.learner import SiteRun, SiteSetup
from fedbus.sites.learners.opening import open_learner, participant_with
from fedbus.sites.records.budget import RowBudget
from fedbus.statistics.fits.formula import formula_of
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.noisy.fit import state_of
from fedbus.statistics.fits.noisy_schedule import ROUNDS
from fedbus.statistics.fits.noisy_state import Features, NoisyPredictor, NoisyState
from tests.support.builders import ANY_REF
from tests.support.resolving import resolve_choices

AGE = NumberColumn(name="age", low=30, high=80)
ILL = ClassLabel(name="ill", classes=("0", "1"))
LAST_STEP = ROUNDS - 1


def site_with(rows: pd.DataFrame, epsilon: float = 3, **options) -> SiteSetup:
    """Return a site in a new folder. All such sites draw the same noise, so their answers differ only by their rows."""
    folder = Path(tempfile.mkdtemp(dir="."))
    rows.to_csv(folder / "rows.csv", index=False)
    return SiteSetup(folder / "rows.csv", budget=RowBudget(folder, epsilon, 1, key_stream(bytes(32))), **options)


class Asked:
    """A study at a site. ``told`` has all that the site has sent besides its sums."""

    def __init__(self, setup: SiteSetup, columns=(AGE,), label=ILL, name="heart", **settings) -> None:
        self.folder = setup.data.parent / name
        self.folder.mkdir(exist_ok=True)
        schema = self.folder / "schema.json"
        schema.write_bytes(SchemaFile(columns=columns, label=label).to_json())
        described, _ = read_schema(schema)
        manifest = write_fit("linear", described, self.folder)
        settings = {"fit": "linear", "row_epsilon": 3, "kind": manifest.kind, "users": 3, **settings}
        config = resolve_choices({}).config.model_copy(update={"sites": ("bern", "lyon", "oslo"), **settings})
        refs = dict.fromkeys(("artifacts", "base_model", "dataset"), ANY_REF)
        self.started = RunStarted.model_construct(run=name, config=config, config_digest="0" * 64, users=3, **refs)
        dataset = RunDataset.model_construct(**dataset_fields(schema))
        run = SiteRun("lyon", self.started, dataset, manifest, self.folder, lambda ref: self.folder / ref.sha256)
        self.base = TableModel(fit="linear", formula=formula_of(dataset.table, dataset.scaling))
        self.site = participant_with(setup, run, open_learner(setup, run))
        self.told = [self.site.joined]

    def state(self, stage: int = LAST_STEP, features: tuple[Features, ...] = (), **fields) -> NoisyState:
        width = 1 + sum(len(each.values) for each in features)
        usual = {"constant": 1, "coefficients": (0,) * width * self.base.formula.outputs, "hessian_scale": 4}
        predictor = NoisyPredictor(features=features, **usual | fields)
        return state_of(self.base).model_copy(update={"stage": stage, "predictor": predictor})

    def _stored(self, state: NoisyState):
        content = self.base.model_copy(update={"noisy": state}).to_bytes()
        ref = reference_to(hashlib.sha256(content).hexdigest(), len(content), JSON_TYPE)
        (self.folder / ref.sha256).write_bytes(content)
        return ref

    def sums(self, state: NoisyState, **changes) -> np.ndarray:
        spec = round_spec(self.started, 1, self._stored(state), 0.1).model_copy(update=changes)
        task = TaskAssigned(run=self.started.run, round=1, user="lyon", labels=(), spec=ANY_REF, seed=1)
        result = self.site.train(task, spec, lambda: None)
        self.told.append(result.metrics)
        return result.sums / UNIT

    def scores(self, state: NoisyState):
        return self.site.evaluate(ROUNDS, self._stored(state), lambda: None).message.event
