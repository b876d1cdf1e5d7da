"""``fedbus data``: prepare datasets, find duplicates, partition examples across users, and export to JSON files."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.tools.cli import data_prepare, labels
from fedbus.agents.tools.cli.command_groups import AliasCommand, AliasGroup
from fedbus.agents.tools.cli.console import console
from fedbus.agents.tools.cli.data_messages import SHOWN, print_line
from fedbus.agents.tools.cli.progress_bar import progress_bar
from fedbus.bus.process.files import check_output, write_atomically
from fedbus.data.dataset import load_dataset
from fedbus.data.images import json_files
from fedbus.data.partition import SCHEMES, class_counts, partition
from fedbus.data.plots import counts_table, draw_counts

app = typer.Typer(cls=AliasGroup, help="Prepare, inspect and convert datasets.", no_args_is_help=True)
app.command(cls=AliasCommand)(data_prepare.prepare)
app.command()(data_prepare.sample)
app.command("import-json", cls=AliasCommand)(data_prepare.import_json)
app.add_typer(labels.app, name="labels")


@app.command()
def duplicates(
    folders: Annotated[
        list[Path],
        typer.Argument(
            help="Folders of images. --remove keeps one image of each group: the largest in the first folder."
        ),
    ],
    distance: Annotated[
        int,
        typer.Option(min=0, max=32, help="Largest number of differing bits in the 64-bit hashes of near duplicates."),
    ] = 6,
    out: Annotated[Path | None, typer.Option("--out", "-o", help="Write the groups to this JSON file.")] = None,
    remove: Annotated[
        bool, typer.Option("--remove", help="Move all but the first image of each group to FOLDER.duplicates.")
    ] = False,
) -> None:
    """Find exact and near duplicates among the images of one or more folders."""
    from fedbus.data.images.duplicates import find_duplicates, move_duplicates

    if out is not None:
        check_output(out, r'\{\s*"distance": \d+,\s*"compared":')
    with progress_bar("comparing") as advance:
        report = find_duplicates(folders, distance=distance, progress=advance)
    for group in report.groups:
        print_line(f"{group.kind}{', across folders' if group.across else ''}:")
        for index, image in enumerate(group.images):
            note = "kept" if index == 0 else f"{image.distance} bits"
            print_line(f"  {Path(image.folder) / image.path}  {image.width}x{image.height}  {note}")
    surplus = sum(len(group.images) - 1 for group in report.groups)
    print_line(
        f"{report.compared} images compared, {len(report.groups)} groups of duplicates, {surplus} can be removed"
    )
    if report.unreadable:
        print_line(f"{len(report.unreadable)} files could not be compared")
    for file in report.unreadable[:SHOWN]:
        print_line(f"  {Path(file.folder) / file.path}: {file.reason}")
    if out is not None:
        # ASCII escapes preserve file names that are not valid UTF-8.
        write_atomically(out, (json.dumps(report.model_dump(), indent=1) + "\n").encode())
    if remove:
        moved = move_duplicates(report)
        print_line(f"{len(moved)} images moved" + (f", the first to {moved[0][1]}" if moved else ""))


@app.command("partition", cls=AliasCommand)
def partition_command(
    dataset: Annotated[Path, typer.Argument(help="Dataset folder.")],
    users: Annotated[int, typer.Option(min=1, help="Number of users to partition the examples across.")] = 100,
    examples: Annotated[int, typer.Option("--examples", min=1, help=all_settings()["images_per_user"].help)] = 20,
    scheme: Annotated[str, typer.Option(help=f"Partition scheme: {SCHEMES}.")] = "iid",
    seed: Annotated[int, typer.Option(min=0, help="Random seed. The same seed gives the same result.")] = 0,
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="Write the example ids of each user to this JSON file.")
    ] = None,
    picture: Annotated[
        Path | None, typer.Option("--picture", help="Draw the class counts of each user into this PNG file.")
    ] = None,
) -> None:
    """Show how a partition scheme distributes classes across users."""
    if out is not None:
        check_output(out, r'\{\s*"scheme": "[^"]*",\s*"seed":')
    if picture is not None:
        check_output(picture, r"\x89PNG.*Matplotlib")
    loaded = load_dataset(dataset)
    owned = partition(loaded, users, examples, scheme, seed=seed)
    width = max(3, len(str(users - 1)))
    names = [f"user-{index:0{width}d}" for index in range(users)]
    counts = class_counts(owned, loaded.labels, len(loaded.classes))
    console.print(counts_table(counts, names, loaded.classes))
    unused = len(loaded.labels) - sum(map(len, owned))
    if unused and scheme.startswith(("by-user", "by-folder")) and examples in map(len, owned):
        print_line(f"{unused:,} examples are not used: a user has at most {examples:,} of them (--examples)")
    if out is not None:
        ids = [entry.id for entry in loaded.manifest.images]
        owned_ids = {name: [ids[index] for index in indices] for name, indices in zip(names, owned, strict=True)}
        content = {"scheme": scheme, "seed": seed, "users": owned_ids}
        write_atomically(out, (json.dumps(content, ensure_ascii=False, indent=1) + "\n").encode())
    if picture is not None:
        draw_counts(counts, names, loaded.classes, picture, title=f"{loaded.manifest.name}, {scheme}")


@app.command()
def export(
    dataset: Annotated[Path, typer.Argument(help="Dataset folder.")],
    out: Annotated[Path, typer.Option("--out", "-o", help="Folder for train.json and train_base64images.json.")],
) -> None:
    """Write the labels of a dataset to train.json, and its images as data URLs to train_base64images.json."""
    for path in json_files.export_dataset(load_dataset(dataset), out):
        print_line(f"{path}: {path.stat().st_size:,} bytes")
