"""Choose the score by which a run at sites selects its best round, unless the requester has chosen one.

That score is the run's *criterion*. Sites, such as hospitals, keep their examples, so the choice rests on the schema in
the file ``like``. A ``Draft`` holds the settings so far. If it names no model files (artifacts), fedbus builds a small
*suggested* model.
"""

from __future__ import annotations

from pathlib import Path

from fedbus.agents.core.learning.confusion import MAX_DENSE_CLASSES
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.data.sites.schema_files import read_schema


def with_criterion(draft: Draft, like: Path) -> Draft:
    """Make the AUC the default criterion for the best round, if the run trains the suggested classifier of a table.

    If a class is rare, accuracy would prefer an early model that always predicts the frequent class. A run that stops
    at a target (``stop_at``) keeps accuracy, because another criterion would change what the target means. Call this
    only for runs without own code.
    """
    dataset, _ = read_schema(like)
    # There is no AUC for regression, whose label is a `quantity`, or for very many classes.
    has_auc = dataset.table is not None and dataset.quantity is None and len(dataset.classes) <= MAX_DENSE_CLASSES
    is_suggested = not draft.is_on(fields.ARTIFACTS)
    if has_auc and is_suggested and not draft.is_on(fields.STOP_AT):
        return draft.with_defaults(fields.BEST_BY.to("auc"))
    return draft
