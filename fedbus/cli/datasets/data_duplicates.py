"""``fedbus data duplicates``: list images that are equal or nearly so, and on request move the extra ones away."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Annotated

import typer

from fedbus.bus.process.outputs import Output
from fedbus.cli.shared.data_messages import SHOWN_NAMES, print_line
from fedbus.cli.shared.progress_bar import progress_bar

_LISTS = Output("list of duplicates")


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
        _LISTS.check(out)
    with progress_bar("comparing") as advance:
        report = find_duplicates(folders, distance=distance, progress=advance)
    mixed_groups = 0
    for group in report.groups:
        subfolders = {Path(image.path).parent.name for image in group.images}
        if len(subfolders) > 1:
            mixed_groups += 1
        print_line(f"{group.kind}{', across folders' if group.across else ''}:")
        for index, image in enumerate(group.images):
            note = "kept" if index == 0 else f"{image.distance} bits"
            print_line(f"  {Path(image.folder) / image.path}  {image.width}x{image.height}  {note}")
    surplus = sum(len(group.images) - 1 for group in report.groups)
    print_line(
        f"{report.compared} images compared, {len(report.groups)} groups of duplicates, {surplus} can be removed"
    )
    if mixed_groups:
        print_line(
            f"{mixed_groups} of the groups span subfolders; if these are classes, check the labels of these images"
        )
    if report.unreadable:
        print_line(f"{len(report.unreadable)} files could not be compared")
    for file in report.unreadable[:SHOWN_NAMES]:
        print_line(f"  {Path(file.folder) / file.path}: {file.reason}")
    if out is not None:
        # ASCII escapes preserve file names that are not valid UTF-8.
        _LISTS.write(out, (json.dumps(report.model_dump(), indent=1) + "\n").encode())
    if remove:
        moved = [new_path for _, new_path in move_duplicates(report)]
        where = f", the first to {moved[0]}" if moved else ""
        print_line(f"{len(moved)} images moved{where}")
