"""``fedbus data``: the group of commands for datasets, with those that write one or convert it.

The options of ``prepare`` are made from the fields of ``Preparation``, which the Python API shares.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from dataclasses import MISSING
from pathlib import Path
from typing import Annotated, Any, get_args

import typer

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.model_input import read_model_input
from fedbus.cli.datasets import labels
from fedbus.cli.datasets.data_duplicates import duplicates
from fedbus.cli.datasets.data_partition import partition_command
from fedbus.cli.settings import SampleSettings
from fedbus.cli.shared.command_groups import claims
from fedbus.cli.shared.console import console
from fedbus.cli.shared.data_messages import print_line, print_prepared
from fedbus.cli.shared.data_suggestions import suggest_build, suggest_training
from fedbus.cli.shared.preparation_progress import progress_of_steps
from fedbus.data.dataset import HELD_OUT, USERS, DatasetManifest, load_dataset
from fedbus.data.fashion_mnist import DEFAULT_SOURCE
from fedbus.data.images import json_files
from fedbus.data.preparing.options import Option, Preparation, options_of
from fedbus.data.samples import SAMPLES, VECTORS, fashion_vectors, write_images
from fedbus.preparing.datasets.from_files import prepare_data, write_datasets
from fedbus.preparing.datasets.images import prepare_sources

_PICTURES = "pictures"
"""The name of the sample that is written as image files. The other samples are written as datasets."""
app = typer.Typer(help="Prepare, inspect and convert datasets.", no_args_is_help=True)
app.add_typer(labels.app, name="labels")


def _with_options(*names: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return a decorator that gives a command one option for each of these fields of `Preparation`.

    Typer then sees only the command's first parameter and these options, which it passes as keyword arguments.
    """

    def decorate(command: Callable[..., None]) -> Callable[..., None]:
        argument, *_ = inspect.signature(command, eval_str=True).parameters.values()
        parameters = [argument, *(_parameter(options_of(Preparation)[name]) for name in names)]
        command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
        vars(command)["__signature__"] = inspect.Signature(parameters)
        # The short help prefers these options.
        vars(command)["main_options"] = {"--out", "--label", "--user", "--column", "--without"}
        return command

    return decorate


def _parameter(option: Option) -> inspect.Parameter:
    value_type = option.value_type
    default = inspect.Parameter.empty if option.default is MISSING else option.default
    # An optional boolean has three states: --flag, --no-flag, and left out.
    flag = f"{option.flag}/--no-{option.flag[2:]}" if value_type == bool | None else option.flag
    if option.is_repeated:
        value_type = list[str] | None
        default = None
    elif len(get_args(value_type)) > 2:
        # The union has several types besides None, such as a fraction and a path. Typer cannot choose between them,
        # so the command gets the text.
        value_type = str | None
    declared = typer.Option(
        *filter(None, (flag, option.alias)),
        help=option.description("Repeat it for several." if option.is_repeated else ""),
        metavar=option.metavar,
        min=option.least,
        max=option.most,
        rich_help_panel=option.group,
    )
    annotation = Annotated[value_type, declared]  # type: ignore[valid-type]
    return inspect.Parameter(option.field_name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=annotation)


@app.command()
@claims("out")
@_with_options(*options_of(Preparation))
def prepare(
    source: Annotated[
        Path,
        typer.Argument(
            help="Table (CSV, Excel, OpenDocument, JSON, Parquet, SPSS, Stata, SAS), "
            "arrays (NPZ, MATLAB, HDF5, PyTorch, "
            "pickle), text file, folder of these or of images, folder with the files of MNIST or CIFAR, ZIP or tar "
            "file of these, or folder written by save_to_disk of the library datasets."
        ),
    ],
    held_out: str | None,
    **options: Any,
) -> None:
    """Convert images, tables or text into a dataset. The input format is detected.

    Images are rotated upright, get a white background where they are transparent, and are scaled to the model's size
    and channels. Unreadable files are listed and skipped. Each row of a table becomes a vector. A text becomes windows
    of tokens, each labelled with the next token.
    """
    chosen = {name: value for name, value in options.items() if value is not None}
    request = Preparation(source, held_out=_fraction_or_source(held_out), **chosen)
    # Both a model (--artifacts) and an earlier dataset (--like) prescribe the format of the examples.
    is_format_open = request.model is None and request.like is None
    with progress_of_steps() as show:
        prepared = prepare_data(request, progress=show)
    print_prepared(prepared)
    # The training data come first, before any held-out dataset.
    manifest = prepared.manifests[0]
    if is_format_open:
        suggest_training(request, prepared)
        if manifest.image is not None:
            _suggest_image_model(request, manifest, prepared.folders[0])
    if len(manifest.classes) < 2:
        print_line(f"training needs at least two classes; this dataset has {len(manifest.classes)}")


def _suggest_image_model(request: Preparation, manifest: DatasetManifest, folder: Path) -> None:
    """Print that the default model takes these images, or else how to build a large model for them."""
    default = read_model_input(DEFAULT_ARTIFACTS)
    if (manifest.image, manifest.classes) == (default.image, default.classes):
        print_line("the default model can train on this dataset; to prepare it for another model, add --artifacts DIR")
    elif len(manifest.classes) > 1:
        suggest_build(request, folder)


@app.command()
@claims("out")
def sample(
    which: Annotated[
        str,
        typer.Argument(
            metavar="|".join((*SAMPLES, _PICTURES)),
            help="Sample to write: Fashion-MNIST as vectors, a text, or image files.",
        ),
    ],
    out: Annotated[Path, typer.Option("--out", "-o", help=f"Folder for the two datasets {USERS} and {HELD_OUT}.")],
) -> None:
    """Write a sample dataset. No network is needed.

    The vectors are the images of Fashion-MNIST, with 784 numbers each. The text is the documentation of Python's
    modules, and each module is a user. The pictures are image files in one folder per class, which fedbus data prepare
    converts into a dataset.
    """
    if which == _PICTURES:
        for folder in write_images(out):
            console.print(f"{folder}: {sum(1 for _ in folder.rglob('*.png'))} images", soft_wrap=True)
        return
    if which not in SAMPLES:
        raise typer.BadParameter(f"there is no sample {which!r}; choose one of {', '.join((*SAMPLES, _PICTURES))}")
    data = fashion_vectors(SampleSettings().fashion_mnist or DEFAULT_SOURCE) if which == VECTORS else SAMPLES[which]()
    parts = [data.users, data.held_out]
    print_prepared(write_datasets(parts, out, name=data.name, licence=data.licence, notice=data.notice))


@app.command("import-json")
@claims("out")
@_with_options("out", "model", "licence")
def import_json(
    folder: Annotated[Path, typer.Argument(help="Folder with train_base64images.json and, for labels, train.json.")],
    **options: Any,
) -> None:
    """Import images from train_base64images.json and labels from train.json."""
    labels = folder / json_files.LABELS_NAME
    sources = json_files.import_sources(labels if labels.exists() else None, folder / json_files.IMAGES_NAME)
    with progress_of_steps() as show:
        prepared = prepare_sources(sources, Preparation(folder, **options), show)
    print_prepared(prepared)


def _fraction_or_source(text: str | None) -> float | Path | None:
    """Parse the value of --held-out: either a fraction or the path of a source."""
    if text is None:
        return None
    try:
        fraction = float(text)
    except ValueError:
        # The text is no number. Zero fails the next test, so the text is tried as a path.
        fraction = 0
    if 0 < fraction < 1:
        return fraction
    if Path(text).exists():
        return Path(text)
    raise typer.BadParameter(f"--held-out is a fraction between 0 and 1, or an existing source, not {text}")


app.command()(duplicates)
app.command("partition")(partition_command)


@app.command()
@claims("out")
def export(
    dataset: Annotated[Path, typer.Argument(help="Dataset folder.")],
    out: Annotated[Path, typer.Option("--out", "-o", help="Folder for train.json and train_base64images.json.")],
) -> None:
    """Write the labels of a dataset to train.json, and its images as data URLs to train_base64images.json."""
    for path in json_files.export_dataset(load_dataset(dataset), out):
        print_line(f"{path}: {path.stat().st_size:,} bytes")
