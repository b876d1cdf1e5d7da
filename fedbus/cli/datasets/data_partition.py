"""``fedbus data partition``: preview how a run would divide a dataset among its simulated users."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.bus.process.outputs import Output
from fedbus.cli.shared.console import console
from fedbus.cli.shared.data_messages import print_line
from fedbus.data.dataset import load_dataset
from fedbus.data.partition import SCHEMES_HELP, class_counts, partition
from fedbus.data.plots import counts_table, draw_counts
from fedbus.preparing.checks.run_data import user_name

_PARTITIONS = Output("partition")


def partition_command(
    dataset: Annotated[Path, typer.Argument(help="Dataset folder.")],
    users: Annotated[int, typer.Option(min=1, help="Number of users to partition the examples across.")] = 100,
    examples: Annotated[int, typer.Option("--examples", min=1, help=all_settings()["images_per_user"].help)] = 20,
    scheme: Annotated[str, typer.Option(help=f"Partition scheme: {SCHEMES_HELP}.")] = "iid",
    seed: Annotated[int, typer.Option(min=0, help="Random seed. The same seed gives the same result.")] = 0,
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="Write the example ids of each user to this JSON file.")
    ] = None,
    picture: Annotated[
        Path | None, typer.Option("--picture", help="Draw the class counts of each user into this PNG file.")
    ] = None,
) -> None:
    """Show how a partition scheme distributes classes across users."""
    _PARTITIONS.check(*filter(None, (out, picture)))
    loaded = load_dataset(dataset)
    owned = partition(loaded, users, examples, scheme, seed=seed)
    names = [user_name(index, users) for index in range(users)]
    counts = class_counts(owned, loaded.labels, len(loaded.classes))
    console.print(counts_table(counts, names, loaded.classes))
    unused = len(loaded.labels) - sum(map(len, owned))
    # These schemes give each user the examples of one person or folder, so ``--examples`` cuts off the large ones.
    has_reached_limit = examples in map(len, owned)
    if unused and scheme.startswith(("by-user", "by-folder")) and has_reached_limit:
        print_line(f"{unused:,} examples are not used: a user has at most {examples:,} of them (--examples)")
    if out is not None:
        ids = [entry.id for entry in loaded.manifest.entries]
        owned_ids = {name: [ids[index] for index in indices] for name, indices in zip(names, owned, strict=True)}
        content = {"scheme": scheme, "seed": seed, "users": owned_ids}
        _PARTITIONS.write(out, (json.dumps(content, ensure_ascii=False, indent=1) + "\n").encode())
    if picture is not None:
        with _PARTITIONS.writing(picture) as file:
            draw_counts(counts, names, loaded.classes, file, title=f"{loaded.manifest.name}, {scheme}")
