"""Write what a fit starts from: its base model and its manifest. Both follow from the schema of a table.

A fit needs no training artifacts. Its base model says which sums round 1 asks for.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from itertools import chain
from pathlib import Path

import numpy as np

from fedbus.agents.core.schemas.fits import FitName
from fedbus.artifacts.fit_manifest import GROUPS, FitManifest, RowGroups
from fedbus.artifacts.label_scale import target_scale_of
from fedbus.artifacts.manifest import TRAINABLE, ArtifactFile
from fedbus.artifacts.model_specs import VectorSpec
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.process.files import write_atomically
from fedbus.data.dataset import DatasetManifest
from fedbus.data.example_groups import Groups, groups_of
from fedbus.data.person_counts import has_many_repeats
from fedbus.data.sites.persons import find_persons, table_of_users
from fedbus.data.wording import listed
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula, formula_of
from fedbus.statistics.fits.interface import Solved
from fedbus.statistics.fits.model import Grouping, read_model
from fedbus.statistics.fits.registry import fit_named

_ROWS_OF_A_SITE = 20
"""Fewest rows of the average site. An intercept for every n rows inflates logistic slopes by about 1 / n."""
_PATHS = {TRAINABLE: "model.json", GROUPS: "groups.json"}


def formula_and_base(name: FitName, dataset: DatasetManifest) -> tuple[Formula, Solved]:
    """Return the formula of a dataset and its base model. Raise FedbusError if the fit cannot take such data."""
    if dataset.table is None:
        raise DataMismatchError(
            f"the {name} model needs a table, and the data are {dataset.form}",
            hint="name a table, or leave `sources.model` out",
        )
    fit = fit_named(name)
    # The schema of a run at sites has no entries, and each site judges its own cells.
    if fit.is_for_estimates and dataset.entries and (bounded := dataset.table.bounded):
        raise DataMismatchError(
            f"the table had cells such as <5 in {listed(bounded)}, and their limits would bias a linear model",
            hint="write numbers into these cells or empty them, and prepare the table again; or use another model",
        )
    formula = formula_of(dataset.table, dataset.scaling)
    return formula, fit.start(formula)


def model_file(content: bytes, path: str = _PATHS[TRAINABLE]) -> ArtifactFile:
    """Return the entry of a JSON file in a manifest."""
    digest = hashlib.sha256(content).hexdigest()
    return ArtifactFile(path=path, size=len(content), sha256=digest, media_type=JSON_TYPE)


def write_fit(
    name: FitName, dataset: DatasetManifest, folder: Path, owned: Sequence[Sequence[int]] = ()
) -> FitManifest:
    """Write the base model into a folder, and return its manifest. Raise as ``formula_and_base`` does.

    ``owned`` has the indices of each simulated user's rows.
    """
    fit = fit_named(name)
    formula, base = formula_and_base(name, dataset)
    # The rows can add coefficients, such as the knots of curves. So the manifest has those that the schema demands.
    coefficients = fit.fewest_coefficients(formula)
    contents = {TRAINABLE: base.model}
    if fit.is_for_estimates and (found := groups_in(dataset, owned)):
        grouping, groups = found
        contents[TRAINABLE] = read_model(base.model).model_copy(update={"grouping": grouping}).to_bytes()
        contents[GROUPS] = groups.model_dump_json().encode()
    files = {role: model_file(content, _PATHS[role]) for role, content in contents.items()}
    folder.mkdir(parents=True, exist_ok=True)
    for role, file in files.items():
        write_atomically(folder / file.path, contents[role], durable=False)
    model = VectorSpec(
        architecture=name,
        values=dataset.form.shape[0],
        classes=dataset.classes,
        parameters_total=coefficients,
        licence="unknown",
        quantity=target_scale_of(dataset),
    )
    return FitManifest(
        name=fit.title(formula),
        kind=family_of(formula).task_type,
        model=model,
        sums=base.sums,
        trainable_count=coefficients,
        files=files,
    )


def groups_in(dataset: DatasetManifest, owned: Sequence[Sequence[int]]) -> tuple[Grouping, RowGroups] | None:
    """Return how a linear model allows for the dependent ones among the ``owned`` rows, or None if none are.

    The rows of one person depend on each other, and so do those of one site. The table's users are its sites, unless
    they are persons or nearly as small. The simulated users play no part, so every partition gives the same model.
    """
    assert dataset.table is not None
    entries = [dataset.entries[index] for index in chain.from_iterable(owned)]
    names = [entry.user for entry in entries]
    # The rows without a user are one more.
    users = groups_of(name or "" for name in names)
    persons = groups_of(entry.person for entry in entries)
    has_users = len({*names}) > 1 and _recur(users)
    if not (has_users or _recur(persons)):
        return None

    column = (dataset.table.user or "user") if has_users else ""
    # A person at several users cannot be a cluster within one of them.
    pairs = groups_of(zip(users.tolist(), persons.tolist(), strict=True))
    are_within_users = not has_many_repeats(_count(pairs), _count(persons))
    sites: list[int] = []
    if has_users and are_within_users:
        are_persons = _count(pairs) == _count(users) or find_persons([table_of_users(names, column)]).recur
        can_be_clusters = _count(users) >= FEWEST_CLUSTERS
        are_small = len(entries) < _ROWS_OF_A_SITE * _count(users)
        if are_persons or (are_small and can_be_clusters):
            persons = groups_of(names)
        else:
            sites = users.tolist()
    grouping = Grouping(users=column, has_intercepts=bool(sites), is_clustered=_recur(persons))
    return grouping, RowGroups(sites=sites, persons=persons.tolist())


def _count(groups: Groups) -> int:
    return len(np.unique(groups))


def _recur(groups: Groups) -> bool:
    return has_many_repeats(len(groups), _count(groups))
