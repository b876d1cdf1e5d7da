"""``fedbus data prepare``, ``import-json`` and ``sample``: write dataset folders."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.run_control.data_preparation import Preparation, prepare_data, prepare_sources, write_parts
from fedbus.agents.tools.cli.console import console
from fedbus.agents.tools.cli.data_messages import (
    print_line,
    print_prepared,
    progress_of_steps,
    suggest_build,
    suggest_training,
)
from fedbus.agents.tools.cli.settings import SampleSettings
from fedbus.artifacts.model_input import model_input
from fedbus.data.dataset import HELD_OUT, USERS
from fedbus.data.fashion_mnist import DEFAULT_SOURCE
from fedbus.data.images import json_files
from fedbus.data.images.writing import PHOTO_SIZE
from fedbus.data.preparing.options import TOKENS, Dates, Gaps, Predict, ReadAs, SourceOptions
from fedbus.data.samples import SAMPLES, VECTORS, fashion_vectors, write_images
from fedbus.data.splits import MIN_USERS, Split
from fedbus.data.tables.label import LabelMarks
from fedbus.data.tables.notation import Decimal

PICTURES = "pictures"
_IMAGES, _TABLES, _TEXTS = "Folders of images or texts", "Tables", "Texts"
Out = Annotated[
    Path,
    typer.Option(
        "--out",
        "-o",
        help="Folder for the dataset. A repeated command converts only new images, or all if some were removed.",
    ),
]
Model = Annotated[
    Path | None,
    typer.Option(
        "--artifacts",
        "--model",
        help="Folder of the model to train: training artifacts, or the output of save_pretrained. It sets the image "
        "size, the preprocessing and the classes. Default: the default model, with the classes that occur in the data.",
    ),
]
Licence = Annotated[str, typer.Option("--licence", help="Licence of the data.")]
HeldOut = Annotated[
    str | None,
    typer.Option(
        "--held-out",
        metavar="FRACTION|SOURCE",
        help="Examples for evaluation: a fraction of the source such as 0.1, or another source. "
        "Default: the source's own test part, if it has one. "
        f"--out then gets two datasets, {USERS} and {HELD_OUT}.",
    ),
]


def prepare(
    source: Annotated[
        Path,
        typer.Argument(
            help="Table (CSV, Excel, OpenDocument, JSON, Parquet), arrays (NPZ, MATLAB, HDF5, PyTorch, "
            "pickle), text file, folder of these or of images, folder with the files of MNIST or CIFAR, ZIP or tar "
            "file of these, or folder written by save_to_disk of the library datasets."
        ),
    ],
    out: Out,
    model: Model = None,
    held_out: HeldOut = None,
    split: Annotated[
        Split | None,
        typer.Option(
            help="What a fraction holds out if the data name users: whole users, or some examples of every user. "
            f"Default: by-user with at least {MIN_USERS} users."
        ),
    ] = None,
    like: Annotated[
        Path | None,
        typer.Option(
            metavar="DATASET",
            help="Earlier dataset, or its file schema.json. The new one gets its columns, classes and scaling.",
        ),
    ] = None,
    seed: Annotated[
        int, typer.Option(min=0, help="Random seed for the order of the examples and the choice of held-out ones.")
    ] = 0,
    licence: Licence = "unknown",
    classes_from: Annotated[
        str | None,
        typer.Option(
            "--classes-from",
            metavar="LEVEL",
            help="Level of the folders that are the classes: 1 for those directly below the source. 1+2 joins "
            "the names on two levels. Default: detected.",
            rich_help_panel=_IMAGES,
        ),
    ] = None,
    for_new_model: Annotated[
        bool,
        typer.Option(
            "--for-new-model",
            help=f"Keep colours and up to {PHOTO_SIZE} x {PHOTO_SIZE} pixels. Default: grey with 28 x 28 pixels, as "
            "the default model takes images.",
            rich_help_panel=_IMAGES,
        ),
    ] = False,
    label: Annotated[
        str | None,
        typer.Option(
            help="Column with the labels. Default: label, class, target or y, or the only column that may be.",
            rich_help_panel=_TABLES,
        ),
    ] = None,
    user: Annotated[
        str | None,
        typer.Option(help="Column with the user of each row, such as the patient.", rich_help_panel=_TABLES),
    ] = None,
    column: Annotated[
        list[str] | None,
        typer.Option(
            help="Column with input values. Repeat it for several. Default: all that tell a model something.",
            rich_help_panel=_TABLES,
        ),
    ] = None,
    without: Annotated[
        list[str] | None,
        typer.Option(
            help="Column to leave out, or name of folders of images. Repeat it for several.", rich_help_panel=_TABLES
        ),
    ] = None,
    standardise: Annotated[
        bool | None,
        typer.Option(
            "--standardise/--no-standardise",
            help="Scale each column of numbers to mean 0 and standard deviation 1. Default: yes without --artifacts.",
            rich_help_panel=_TABLES,
        ),
    ] = None,
    gaps: Annotated[
        Gaps | None,
        typer.Option(
            help="Rows with missing numbers: skip them, or fill in the mean of the column. Default: skip.",
            rich_help_panel=_TABLES,
        ),
    ] = None,
    predict: Annotated[
        Predict | None,
        typer.Option(
            help="Whether a model predicts one of several classes or a quantity. Default: the labels decide.",
            rich_help_panel=_TABLES,
        ),
    ] = None,
    label_marks: Annotated[
        LabelMarks | None,
        typer.Option(
            help="Whether labels such as NA, - and ? are classes or gaps. Default: the other labels decide.",
            rich_help_panel=_TABLES,
        ),
    ] = None,
    read_as: Annotated[
        ReadAs | None,
        typer.Option(
            help="Whether text files are tables, or prose to continue. Default: detected.", rich_help_panel=_TABLES
        ),
    ] = None,
    decimal: Annotated[
        Decimal | None,
        typer.Option(help="Decimal sign of the numbers. Default: the one that they show.", rich_help_panel=_TABLES),
    ] = None,
    dates: Annotated[
        Dates | None,
        typer.Option(
            help="Order of dates such as 05/01/2024. Default: the one that they show.", rich_help_panel=_TABLES
        ),
    ] = None,
    encoding: Annotated[
        str | None,
        typer.Option(help="Encoding of the file, such as cp1250. Default: detected.", rich_help_panel=_TABLES),
    ] = None,
    sheet: Annotated[
        str | None, typer.Option(help="Sheet of a spreadsheet. Default: the longest.", rich_help_panel=_TABLES)
    ] = None,
    text: Annotated[
        str | None,
        typer.Option(
            help="Column with texts. With --label, a model classifies them; else it learns to continue them.",
            rich_help_panel=_TABLES,
        ),
    ] = None,
    tokens: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=65_536,
            help=f"Tokens per example. Default: {TOKENS}, or for texts to classify the length that cuts few of them.",
            rich_help_panel=_TEXTS,
        ),
    ] = None,
    stride: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="Tokens between the starts of two examples. Default: an eighth of --tokens.",
            rich_help_panel=_TEXTS,
        ),
    ] = None,
    tokenizer: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE|MODEL",
            help="File tokenizer.json, or name of a model on the Hugging Face hub. Default: that of --artifacts, or "
            "each byte is a token.",
            rich_help_panel=_TEXTS,
        ),
    ] = None,
    user_pattern: Annotated[
        str | None,
        typer.Option(
            "--user-pattern",
            metavar="REGEX",
            help="Pattern at the beginning of lines that names the user of the following text, such as '(.+):' if "
            "each speech is a paragraph below its speaker, or '([A-Z ]+):' for names in capitals. "
            "Default: each person of a chat is a user, or else each file. '' keeps a chat as it is.",
            rich_help_panel=_TEXTS,
        ),
    ] = None,
) -> None:
    """Convert images, tables or text into a dataset. The input format is detected.

    Images are rotated upright, get a white background where they are transparent, and are scaled to the model's size
    and channels. Unreadable files are listed and skipped. Each row of a table becomes a vector. A text becomes windows
    of tokens, each labelled with the next token.
    """
    if for_new_model and (model is not None or like is not None):
        raise typer.BadParameter(
            "--for-new-model lets fedbus choose the format of images, but "
            f"{'--artifacts' if model is not None else '--like'} sets it; leave out one of them"
        )
    options = SourceOptions(
        label=label,
        user=user,
        column=column or (),
        text=text,
        standardise=standardise,
        speaker=user_pattern,
        tokenizer=tokenizer,
        tokens=tokens,
        stride=stride,
        without=without or (),
        gaps=gaps,
        predict=predict,
        decimal=decimal,
        dates=dates,
        encoding=encoding,
        sheet=sheet,
        read_as=read_as,
        label_marks=label_marks,
        classes_from=classes_from,
        split=split,
    )
    request = Preparation(
        source,
        out,
        options,
        model=model,
        held_out=_fraction_or_source(held_out),
        like=like,
        seed=seed,
        licence=licence,
        for_new_model=for_new_model,
    )
    with progress_of_steps() as show:
        prepared = prepare_data(request, progress=show)
    print_prepared(prepared)
    manifest = prepared.manifests[0]
    if for_new_model and manifest.image is None:
        print_line("--for-new-model applies only to images, so it had no effect")
        request = replace(request, for_new_model=False)
    if model is None and like is None:
        suggest_training(request, prepared)
    if manifest.image is not None and model is None and like is None:
        if manifest.classes == model_input(DEFAULT_ARTIFACTS).classes:
            ignored = ", so its images have the format of this model in spite of --for-new-model"
            print_line(
                f"the default model can train on this dataset{ignored if for_new_model else ''}; to prepare it for "
                f"another model, {'pass' if for_new_model else 'add'} --artifacts DIR"
            )
        elif len(manifest.classes) > 1:
            suggest_build(request, prepared.folders[0])
    if len(manifest.classes) < 2:
        print_line(f"training needs at least two classes; this dataset has {len(manifest.classes)}")


def sample(
    which: Annotated[
        str,
        typer.Argument(
            metavar="|".join((*SAMPLES, PICTURES)),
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
    if which == PICTURES:
        for folder in write_images(out):
            console.print(f"{folder}: {sum(1 for _ in folder.rglob('*.png'))} images", soft_wrap=True)
        return
    if which not in SAMPLES:
        raise typer.BadParameter(f"there is no sample {which!r}; choose one of {', '.join((*SAMPLES, PICTURES))}")
    data = fashion_vectors(SampleSettings().fashion_mnist or DEFAULT_SOURCE) if which == VECTORS else SAMPLES[which]()
    parts = [data.users, data.held_out]
    print_prepared(write_parts(parts, out, name=data.name, licence=data.licence, notice=data.notice))


def import_json(
    folder: Annotated[Path, typer.Argument(help="Folder with train_base64images.json and, for labels, train.json.")],
    out: Out,
    model: Model = None,
    licence: Licence = "unknown",
) -> None:
    """Import images from train_base64images.json and labels from train.json."""
    labels = folder / json_files.LABELS_NAME
    sources = json_files.import_sources(labels if labels.exists() else None, folder / json_files.IMAGES_NAME)
    name = folder.absolute().name
    with progress_of_steps() as show:
        prepared = prepare_sources(sources, out, model=model, name=name, licence=licence, progress=show)
    print_prepared(prepared)


def _fraction_or_source(text: str | None) -> float | Path | None:
    """Parse the value of --held-out: either a fraction or the path of a source."""
    if text is None:
        return None
    try:
        fraction = float(text)
    except ValueError:
        fraction = 0
    if 0 < fraction < 1:
        return fraction
    if Path(text).exists():
        return Path(text)
    raise typer.BadParameter(f"--held-out is a fraction between 0 and 1, or an existing source, not {text}")
