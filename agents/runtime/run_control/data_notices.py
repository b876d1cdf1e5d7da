"""Describe what a run changes, leaves out or shares of a person's own data. The bundled sample needs no such lines."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.bundled_files import DEFAULT_HELD_OUT_DATA, is_sample
from fedbus.agents.runtime.location import SEEN_BY_EDGES, read_edge
from fedbus.agents.runtime.run_control.code_notices import code_notices
from fedbus.agents.runtime.run_control.data_defaults import BY_USER, UserExamples, manifest_in, partition_for, users_in
from fedbus.agents.runtime.run_control.run_sources import RunSources
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import MAX_IMAGES_PER_USER
from fedbus.data.dataset import MANIFEST_NAME, Dataset
from fedbus.data.partition import Partition, by_user, partition
from fedbus.data.wording import count_of, listed

_MANY_OWNERS = 1_000
"""With a user for each of more owners, a round takes minutes."""
_FILE_NAME = re.compile(r"""["']([\w./-]{1,200}\.\w{1,12})["']""")


class DataNotice(Notice):
    """A notice about a person's data, and not about the protection of a run."""


def data_notices(config: RunConfig, sources: RunSources) -> list[Notice]:
    """Return the notices about a run's own code and its data."""
    lines = []
    if source := sources.code and sources.code.source:
        text = b"\n".join(source.files.values()).decode(errors="replace")
        lines += code_notices(config, source)
        names = sorted({*_FILE_NAME.findall(text)} - source.files.keys())
        if files := [name for name in names if os.path.isfile(name) or os.path.isfile(source.folder / name)]:
            lines.append(
                f"{source.name} names {listed(files, 3)}. Workers of a cluster do not get such files, and a sweep "
                "reuses its runs after they change. Pass settings as params, or choose a new --out."
            )
        if config.kind != OWN_CODE and "evaluate" in source.functions:
            lines.append(f"{source.name} has no function initial, so it trains a model of fedbus.")
    return [*(DataNotice(line, True) for line in lines), *(_file_notices(config, sources) if sources.datasets else ())]


def _file_notices(config: RunConfig, sources: RunSources) -> list[Notice]:
    """Return the notices of a run with these files. Return none if the files are unusable, which the start reports."""
    with suppress(FedbusError, OSError):
        edges = [read_edge(path) for path in sources.edges]
        users = config.users - sum(len(edge.users) for edge in edges)
        lines = [
            f"Site {edge.site} uses {edge.examples:,} of its {edge.examples + edge.unused:,} examples; to use more, "
            "run fedbus site prepare there with other --users and --examples."
            for edge in edges
            if edge.unused
        ]
        if not is_sample(sources.users):
            chosen = UserExamples(users, config.images_per_user, sources.partition)
            lines += [_skipped_in(sources), unused_in(sources.users, chosen, config.seed)]
        elif not edges:
            return []
        elif users > 0:
            lines.append(
                f"The bundled sample adds {count_of(users, 'user')} to those of the sites; --users 0 "
                f"(users = {config.users - users} in files and programs) trains only at the sites."
            )
        if sources.evaluated_on.resolve() == DEFAULT_HELD_OUT_DATA.resolve():
            lines.append("The models are evaluated on the bundled sample; `sources.held_out` names your own.")
        return [*(DataNotice(line, True) for line in lines if line), *_label_and_edge_notices(config, bool(edges))]
    return []


def stored_data_notices(config: RunConfig, dataset: RunDataset) -> list[Notice]:
    """Return the notices of a run that reuses a stored dataset. That dataset has no record of unused examples."""
    # A stored dataset does not name its source, so the sample is recognised by its classes.
    is_own = dataset.has_edges or dataset.classes != manifest_in(DEFAULT_HELD_OUT_DATA).classes
    return _label_and_edge_notices(config, dataset.has_edges) if is_own else []


def _skipped_in(sources: RunSources) -> str:
    """Return a sentence on the rows and files that gave no example, or an empty text if there are none."""
    folders = dict.fromkeys(folder for folder in (sources.users, sources.evaluated_on) if folder.is_dir())
    if not (skipped := [entry for folder in folders for entry in manifest_in(folder).skipped]):
        return ""
    return (
        f"Preparing {manifest_in(sources.users).name} skipped {len(skipped):,} of its rows or files, such as "
        f"{skipped[0].source} ({skipped[0].reason})."
    )


def _label_and_edge_notices(config: RunConfig, has_edges: bool) -> list[Notice]:
    notices: list[Notice] = [DataNotice(SEEN_BY_EDGES, True)] if has_edges else []
    if config.labelling.provider == "truth" and (rate := config.labelling.error_rate):
        text = f"The run replaces {100 * rate:.3g}% of the labels by wrong ones; `labelling.error_rate=0`"
        notices.append(DataNotice(f"{text} keeps them.", True))
    return notices


def unused_in(folder: Path, chosen: UserExamples, seed: int) -> str:
    """Return ``describe_unused`` for a run's partition. The result is cached, because forms and sweeps ask repeatedly.

    Raises:
        PartitionError: the dataset cannot be partitioned in this way.
    """
    return _unused_in(folder.absolute(), (folder / MANIFEST_NAME).stat().st_mtime_ns, chosen, seed)


@lru_cache(maxsize=256)
def _unused_in(folder: Path, changed_ns: int, chosen: UserExamples, seed: int) -> str:
    dataset = Dataset(folder, manifest_in(folder))
    owned = partition(dataset, *chosen, seed=seed) if chosen.users else []
    return describe_unused(dataset, owned, chosen, "The run")


def describe_unused(dataset: Dataset, owned: Partition, chosen: UserExamples, subject: str) -> str:
    """Return a sentence on the examples and classes that no user gets, or an empty text if all are used.

    Args:
        owned: the result of the partition ``chosen``.
        subject: the beginning of the sentence.
    """
    manifest, used = dataset.manifest, {index for indices in owned for index in indices}
    if len(used) == len(dataset):
        return ""
    text = f"{subject} uses {len(used):,} of the {len(dataset):,} training examples of {manifest.name}"
    lost = {entry.label for entry in manifest.images} - {manifest.images[index].label for index in used}
    if used and not (manifest.has_windows or manifest.quantity) and (names := sorted(filter(None, lost))):
        text += f", and none with the label {listed(names, 3)}"
    if chosen.partition == BY_USER:
        owners = len(users_in(manifest))
        if chosen.users and owners > _MANY_OWNERS and (each := owners // chosen.users) > 1:
            largest = min(max(map(len, by_user(dataset, owners_per_user=each))), MAX_IMAGES_PER_USER)
            settings = f"`sources.partition={BY_USER}:{each}`, `users={chosen.users}` and `examples_per_user={largest}`"
            return f"{text}; to use more, give each user those of {each:,} owners: set {settings}."
        more = partition_for(manifest, users=owners, partition=BY_USER)
    else:
        # Other schemes with owners do not fill their users, so an average cannot be recommended.
        most = 0 if chosen.partition.startswith("by-") or not used else len(dataset) // chosen.users
        more = chosen._replace(examples=min(most, MAX_IMAGES_PER_USER))
    options = [f"`users={more.users}`"] if more.users > chosen.users else []
    options += [f"`examples_per_user={more.examples}`"] if more.examples > chosen.examples else []
    remedy = f"set {' and '.join(options)}" if options else "change `users` and `examples_per_user`"
    return f"{text}; to use more, {remedy}."
