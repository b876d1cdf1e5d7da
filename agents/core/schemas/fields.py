"""Name the settings that the preparation of a run reads or sets in a ``Draft``.

Each constant wraps a dotted path: ``field(lambda run: run.quorum.fraction)`` stands for "quorum.fraction". Unlike a
string, the lambda lets mypy check the name and infer the value's type. A setting whose type is a ``Literal`` needs an
annotation, because mypy would infer ``str``.

Some constants have a clearer name than their field, whose name cannot change because events or run files contain it.

A new setting needs a line here only if a step of the preparation depends on it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

from fedbus.agents.core.schemas.corrections import Corrections
from fedbus.agents.core.schemas.draft import SettingField
from fedbus.agents.core.schemas.fits import RunFit
from fedbus.agents.core.schemas.run_config import LabelSource, NormAction, Select
from fedbus.agents.core.schemas.setting_list import RunWithSources


class _PathRecorder:
    """Stands in for a table of settings, and records which attributes a function reads."""

    def __init__(self, *names: str) -> None:
        self.recorded_names = names

    def __getattr__(self, name: str) -> _PathRecorder:
        return _PathRecorder(*self.recorded_names, name)


def _path(select: Callable[[Any], object], *tables: str) -> str:
    """Return the dotted path of the attributes that ``select`` reads, with ``tables`` as its prefix."""
    recorder = cast(_PathRecorder, select(_PathRecorder(*tables)))
    return ".".join(recorder.recorded_names)


def field[T](select: Callable[[RunWithSources], T | None]) -> SettingField[T]:
    """Return the setting that a function reads from a run."""
    return SettingField(_path(select))


def field_in[Table, T](table: SettingField[Table], select: Callable[[Table], T | None]) -> SettingField[T]:
    """Return a setting of an optional table. mypy would reject its path in ``field``, because the table can be None."""
    return SettingField(_path(select, table.path))


SEED = field(lambda run: run.seed)
ROUNDS = field(lambda run: run.rounds)
USERS = field(lambda run: run.users)
EXAMPLES_PER_USER = field(lambda run: run.images_per_user)
TASK_TYPE = field(lambda run: run.kind)
FIT: SettingField[RunFit] = field(lambda run: run.fit)
HELD_BACK = field(lambda run: run.held_back)
BEST_BY = field(lambda run: run.best_by)
STOP_AT = field(lambda run: run.stop_at)
SITES = field(lambda run: run.sites)
SKIP_ALONE = field(lambda run: run.skip_alone)  # Sites do not measure what they would reach without the others.
ROW_EPSILON = field(lambda run: run.row_epsilon)
CODE_DIGEST = field(lambda run: run.code_digest)
PARAMS = field(lambda run: run.params)
MASKED = field(lambda run: run.masked)

STRATEGY = field(lambda run: run.strategy)
STRATEGY_SETTINGS = field(lambda run: run.strategy_settings)
MAX_UPDATE_NORM = field(lambda run: run.max_update_norm)
NORM_ACTION: SettingField[NormAction] = field(lambda run: run.over_norm)
CLIP_TO_MEDIAN = field(lambda run: run.clip_to_median)
OUTLIER_FACTOR = field(lambda run: run.outlier_factor)
EARLIER_NORM = field(lambda run: run.earlier_norm)

QUORUM = field(lambda run: run.quorum)
QUORUM_FRACTION = field(lambda run: run.quorum.fraction)
ASYNCHRONOUS = field(lambda run: run.asynchronous)
ASYNCHRONOUS_PERIOD = field_in(ASYNCHRONOUS, lambda table: table.period_s)

LABELLING = field(lambda run: run.labelling)
LABELLER: SettingField[LabelSource] = field(lambda run: run.labelling.provider)
LABEL_MODEL = field(lambda run: run.labelling.model)
LABEL_NOISE = field(lambda run: run.labelling.error_rate)

TRAINING = field(lambda run: run.training)
TRAIN_ON: SettingField[Select] = field(lambda run: run.training.select)
EPOCHS = field(lambda run: run.training.epochs)
BATCH_SIZE = field(lambda run: run.training.batch_size)
LEARNING_RATE = field(lambda run: run.training.learning_rate)
LEARNING_RATE_DECAY = field(lambda run: run.training.learning_rate_decay)
AUGMENTED_COPIES = field(lambda run: run.training.augmentations)
AUGMENTATION = field(lambda run: run.training.augmentation)
ENCODING = field(lambda run: run.training.encoding)
CORRECTIONS: SettingField[Corrections] = field(lambda run: run.training.corrections)
PERSONAL = field(lambda run: run.training.personal)
DITTO = field(lambda run: run.training.ditto)
STRAGGLERS = field(lambda run: run.training.stragglers)
STRAGGLER_FRACTION = field_in(STRAGGLERS, lambda table: table.fraction)

VISITORS = field(lambda run: run.visitors)
PLACES = field_in(VISITORS, lambda table: table.places)
VISITOR_PERIOD = field_in(VISITORS, lambda table: table.period_s)
HAS_HELD_OUT = field_in(VISITORS, lambda table: table.has_held_out)

SOURCES = field(lambda run: run.sources)
ARTIFACTS = field(lambda run: run.sources.artifacts)
MODEL = field(lambda run: run.sources.model)
DATA = field(lambda run: run.sources.data)
HELD_OUT = field(lambda run: run.sources.held_out)
PARTITION = field(lambda run: run.sources.partition)
SCHEMA = field(lambda run: run.sources.like)
PLAN_FILE = field(lambda run: run.sources.plan)
CODE = field(lambda run: run.sources.code)
INITIAL = field(lambda run: run.sources.initial)
PYTHON = field(lambda run: run.sources.python)
CLASSES = field(lambda run: run.sources.classes)
TRUSTED = field(lambda run: run.sources.trusted)
