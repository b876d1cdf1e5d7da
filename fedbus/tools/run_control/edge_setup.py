"""Write the folder of an edge site."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from fedbus.agents.core.schemas.edge_users import EdgeUsers
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.runtime.bundled_files import is_sample
from fedbus.agents.runtime.location import EDGE_FILE, TRUTH_FILE, edge_ref
from fedbus.bus.process.outputs import Output, together, write_unlisted
from fedbus.bus.schemas.values import Ref
from fedbus.data.dataset import UNLABELLED, Dataset
from fedbus.data.user_dataset import encode_examples
from fedbus.tools.run_control.run_data import user_name

_EDGES = Output("edge site", signature=r'\{\s*"site":|\{"[^"]*": \[[-\d]', last=(EDGE_FILE,))


def make_edge(edge: str, dataset: Dataset, owned: Sequence[Sequence[int]], folder: Path) -> EdgeUsers:
    """Write each user's examples, ``site.json`` for the hub, and the labels if all examples have one.

    Of these files, only ``site.json`` leaves the edge. A later call for the same folder replaces ``site.json`` and the
    labels. It keeps the files with examples, because runs may still need them.

    Args:
        edge: the edge's name, with which the names of its users begin.
        owned: for each user, the indices of that user's examples in ``dataset``.

    Raises:
        OutputTakenError: the folder has a ``site.json`` or ``truth.json`` that is foreign or edited.
    """
    _EDGES.check(folder / EDGE_FILE, folder / TRUTH_FILE)
    with together(folder) as change:
        if not folder.exists():
            change.keep_private(folder)
        users = []
        truth = {}
        labels = dataset.labels
        for number, indices in enumerate(owned):
            user = user_name(number, len(owned), prefix=edge)
            chosen = np.asarray(indices)
            users.append(UserShard(user=user, shard=_write(edge, encode_examples(dataset.examples[chosen]), folder)))
            truth[user] = labels[chosen].tolist()
        _EDGES.remove(folder / TRUTH_FILE)
        if not any(UNLABELLED in user_labels for user_labels in truth.values()):
            _EDGES.write(folder / TRUTH_FILE, json.dumps(truth).encode())
        used = sum(map(len, owned))
        edge_users = EdgeUsers(
            site=edge,
            form=str(dataset.manifest.form),
            classes=tuple(dataset.classes),
            users=tuple(users),
            scaling=dataset.manifest.scaling,
            table=dataset.manifest.table,
            examples=used,
            # The hub warns of unused examples, which would be pointless for the sample that is bundled with fedbus.
            unused=0 if is_sample(dataset.directory) else len(dataset) - used,
        )
        _EDGES.write(folder / EDGE_FILE, edge_users.model_dump_json(indent=1).encode())
    return edge_users


def _write(edge: str, shard: bytes, folder: Path) -> Ref:
    """Write a shard under its digest, and return a reference that names the edge."""
    ref = edge_ref(edge, hashlib.sha256(shard).hexdigest(), len(shard))
    write_unlisted(folder / ref.name, shard)
    return ref
