"""``fedbus data labels``: the commands that make, review and apply a label file.

The commands are used in this order:

1. ``run`` asks a model about each image, and matches its raw labels to classes. ``match`` does the same with
   raw labels from a file. Both write a label file, in which ambiguous and unknown ones are *set aside*.
2. ``review`` lets a person *settle* these raw labels by choosing their classes.
3. ``apply`` writes the labels into the dataset.

``review`` also serves the review page, for the label list that a run has written.
"""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from datetime import date
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.labels.errors import LabelsFileError, NothingLabelledError
from fedbus.agents.core.labels.image_size import small_images_warning
from fedbus.agents.core.labels.label_file import LabelFile, match_raw_labels, raw_labels_of
from fedbus.agents.core.labels.matching import DEFAULT_THRESHOLD
from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP, LabellingSpec
from fedbus.agents.labeller.costs import Estimate, read_models, shutdown_notice, written
from fedbus.agents.labeller.label_file import (
    LABEL_FILES,
    read_earlier,
    read_label_file,
    read_raw_labels,
    update_label_file,
    write_label_file,
)
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.bus.process.files import kept_aside
from fedbus.bus.process.logs import escaped
from fedbus.cli.datasets.review import review_list
from fedbus.cli.shared.console import console
from fedbus.cli.shared.data_messages import print_names
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.data.class_descriptions import DescribedClasses, read_classes
from fedbus.data.dataset import Dataset, load_dataset, write_labels
from fedbus.data.encodings import MAX_DESCRIPTION_BYTES, read_short_text
from fedbus.requests.resolving import with_absolute_model

app = typer.Typer(help="Label images with a model, and review its answers.", no_args_is_help=True)
Classes = Annotated[
    Path | None,
    typer.Option(
        "--classes",
        help="File with class names: one per line, with synonyms after commas, or a JSON list. A CSV file with the "
        "header name,description also describes them. Default: the dataset's classes.",
    ),
]
Out = Annotated[Path, typer.Option("--out", "-o", help="File to write.")]
Threshold = Annotated[
    float,
    typer.Option(
        "--threshold",
        min=0,
        max=100,
        help="Minimum similarity, in percent, at which a misspelt answer matches a class.",
    ),
]
_DEFAULTS = LabellingSpec()
_CENT = 0.01


@app.command()
def match(
    answers: Annotated[Path, typer.Argument(help="JSON file with an answer for each image id.")],
    out: Out,
    classes: Classes = None,
    dataset: Annotated[
        Path | None,
        typer.Option(
            "--dataset", help="Dataset folder of the images. Runs can then find the labels by the images' contents."
        ),
    ] = None,
    threshold: Threshold = DEFAULT_THRESHOLD,
) -> None:
    """Match answers to classes. Ambiguous and unknown answers are kept for review, with candidates."""
    LABEL_FILES.check(out)
    given_labels = read_raw_labels(answers)
    # The reviewed labels of an earlier file at ``out`` must survive. Without a dataset, the ids are the keys of the raw
    # labels, and no digests are known.
    if dataset is None:
        names = _classes(classes).names
        earlier = read_earlier(out, given_labels, {}, names)
        file = match_raw_labels(given_labels, names, threshold=threshold)
    else:
        opened = load_dataset(dataset)
        ids = [entry.id for entry in opened.manifest.entries]
        names = _classes(classes, opened).names
        images = _digests(opened)
        known_labels = raw_labels_of(ids, given_labels)
        earlier = read_earlier(out, ids, images, names)
        file = match_raw_labels(known_labels, names, threshold=threshold)
        # This is no error: the images may be held out, or were skipped as unreadable.
        if missing := sorted(given_labels.keys() - set(ids)):
            print_names(f"ignored, because they are not in {dataset}:", missing)
        file.images = images
    _replace(earlier, file, out)


@app.command()
def review(
    file: Annotated[
        Path,
        typer.Argument(help="A run's list, labels/NAME.csv, or a file of data labels match or data labels run."),
    ],
    settled: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="ID=CLASS", help="Set the class of one image. Repeat it for several."),
    ] = None,
) -> None:
    """Correct a run's labels on a page, or review the unmatched answers of a label file.

    For an answer, enter a candidate's number or a class, or press Enter to skip it.
    """
    if _is_label_list(file):
        if settled:
            raise typer.BadParameter(f"--set is for JSON label files; edit the column label in {file}")
        review_list(file)
        return
    labels = read_label_file(file)
    if settled:
        for setting in settled:
            id_, equals, class_name = setting.partition("=")
            if not equals:
                raise typer.BadParameter(f"--set takes ID=CLASS, not {setting!r}")
            labels.settle(id_, class_name)
        update_label_file(labels, file)
    elif sys.stdin.isatty() and sys.stdout.isatty():
        for id_ in labels.set_aside:
            _settle(labels, id_, file)
    else:
        for id_, aside in labels.set_aside.items():
            near = ", ".join(aside.candidates) or "no class"
            typer.echo(f"{escaped(id_)}\t{aside.reason}\t{aside.answer!r}\tnear: {escaped(near)}")
    _print_summary(labels, file)


def _is_label_list(file: Path) -> bool:
    """Return whether a file is meant to be a run's list. A JSON label file may have any ending."""
    if file.suffix.lower() not in (".csv", ".sqlite"):
        return False
    return not read_short_text(file, MAX_DESCRIPTION_BYTES).lstrip().startswith("{")


def _settle(labels: LabelFile, id_: str, path: Path) -> None:
    """Prompt for the class of one raw label until it is valid or skipped. A valid class is saved immediately."""
    aside = labels.set_aside[id_]
    console.print()
    console.print(f"{id_}: {aside.answer!r} ({aside.reason.replace('_', ' ')})", soft_wrap=True)
    for number, name in enumerate(aside.candidates, start=1):
        console.print(f"  {number}  {name}", soft_wrap=True)
    while choice := typer.prompt("number or class", default="", show_default=False).strip():
        chosen = choice
        if choice.isdigit() and 0 < int(choice) <= len(aside.candidates):
            chosen = aside.candidates[int(choice) - 1]
        try:
            labels.settle(id_, chosen)
        except LabelsFileError as error:
            console.print(error.message, soft_wrap=True)
            continue
        update_label_file(labels, path)
        return


@app.command()
def run(
    dataset: Annotated[Path, typer.Argument(help="Dataset folder, written by fedbus data prepare.")],
    out: Out,
    classes: Classes = None,
    model: Annotated[
        str,
        typer.Option(
            "--model",
            help="Vision model behind the API, or model:NAME for a model on this machine, which needs no key: "
            f"model:{CONVNEXT} for ImageNet's classes, or model:{SIGLIP} for your own.",
        ),
    ] = _DEFAULTS.model,
    detail: Annotated[str, typer.Option("--detail", help="Image resolution for the model: low or high.")] = "low",
    images_per_request: Annotated[
        int,
        typer.Option(
            "--images-per-request",
            min=1,
            max=50,
            help="Images per request. Other servers than OpenAI's get one, unless "
            "FEDBUS_LABELLER_SEES_ALL_IMAGES is set.",
        ),
    ] = _DEFAULTS.images_per_request,
    concurrency: Annotated[
        int, typer.Option("--concurrency", min=1, max=64, help="Maximum number of parallel requests.")
    ] = _DEFAULTS.concurrency,
    max_cost: Annotated[float | None, typer.Option("--max-cost", min=0, help="Maximum cost in US dollars.")] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only print the estimated tokens and cost. Send no request.")
    ] = False,
) -> None:
    """Label all images with a model. Cached answers are not paid for or computed again."""
    if detail not in ("low", "high"):
        raise typer.BadParameter(f"--detail is low or high, not {detail!r}")
    LABEL_FILES.check(out)
    opened = load_dataset(dataset)
    described = _classes(classes, opened)
    images = _digests(opened)
    # ``images`` is passed twice: for the ids, which are its keys, and for the digests.
    earlier = read_earlier(out, images, images, described.names)
    if not len(opened):
        raise NothingLabelledError(f"{dataset} has no images")
    spec = LabellingSpec.model_validate(
        {
            "provider": model if model.startswith("model:") else "openai",
            "model": model,
            "detail": detail,
            "images_per_request": images_per_request,
            "concurrency": concurrency,
        }
    )
    settings = LabellerSettings()
    if max_cost is not None:
        settings = settings.model_copy(update={"max_cost": max_cost})
    # If the model is a local folder, resolve its path from the working directory.
    spec = with_absolute_model(spec, Path())
    file = asyncio.run(_run(opened, described, spec, settings, dry_run=dry_run))
    if file is not None:
        _replace(earlier, file, out)
        if not file.matched:
            reasons = Counter(aside.reason.replace("_", " ") for aside in file.set_aside.values())
            counted = ", ".join(f"{count} {reason}" for reason, count in reasons.most_common())
            raise NothingLabelledError(f"no image got a label: {counted}", hint=f"see fedbus data labels review {out}")


@app.command()
def apply(
    file: Annotated[Path, typer.Argument(help="File written by data labels match or data labels run.")],
    dataset: Annotated[Path, typer.Argument(help="Dataset folder with the labelled images.")],
) -> None:
    """Write the labels of a file into a dataset. Images without a label in the file lose theirs."""
    labels = read_label_file(file)
    opened = load_dataset(dataset)
    if not labels.matched:
        raise NothingLabelledError(f"{file} has no labels", hint=f"see fedbus data labels review {file}")
    found = raw_labels_of([entry.id for entry in opened.manifest.entries], labels.matched)
    classes_by_id = {id_: name for id_, name in found.items() if name is not None}
    write_labels(opened, classes_by_id, labels.classes, is_edit=True)
    typer.echo(f"{dataset}: {len(classes_by_id)} of {len(found)} images labelled")


def _digests(dataset: Dataset) -> dict[str, str]:
    """Return a hash of each image by its id. With it, a run finds the label of an image by the image's content."""
    return {
        entry.id: image_digest(image) for entry, image in zip(dataset.manifest.entries, dataset.images, strict=True)
    }


def _replace(earlier: LabelFile | None, file: LabelFile, out: Path) -> None:
    """Write a new label file with the reviewed labels of the earlier one, and print a summary.

    ``earlier.settled`` is None if that file does not record which labels were reviewed. If its labels differ, the call
    of ``kept_aside`` within the message preserves it under another name.
    """
    if earlier is not None:
        if earlier.settled is None and earlier.matched != file.matched:
            typer.echo(f"{out}: the earlier file may contain reviewed labels; it is kept as {kept_aside(out)}")
        elif kept := file.keep_settled(earlier):
            typer.echo(f"{out}: kept {kept} reviewed labels")
    write_label_file(file, out)
    _print_summary(file, out)


def _classes(file: Path | None, dataset: Dataset | None = None) -> DescribedClasses:
    if file is not None:
        return read_classes(file)
    if dataset is None or len(dataset.classes) < 2:
        raise LabelsFileError("no class names given", hint="pass --classes FILE")
    return DescribedClasses(dataset.classes)


async def _run(
    dataset: Dataset, classes: DescribedClasses, spec: LabellingSpec, settings: LabellerSettings, *, dry_run: bool
) -> LabelFile | None:
    """Print the expected cost of an API, and label the images. Return None for a dry run, and exit after Ctrl-C."""
    from fedbus.agents.labeller.label_images import label_images
    from fedbus.agents.labeller.openai_provider import estimate_images
    from fedbus.cli.shared.interruption import INTERRUPTED, until_interrupted

    total = len(dataset)
    if spec.provider == "openai":
        # Warn if OpenAI has announced the end of this model.
        if notice := shutdown_notice(spec.model, settings):
            typer.echo(f"{notice} (--model)", err=True)
        prompt = Prompt(classes.names, spec.detail, classes.descriptions)
        estimated = estimate_images(dataset.images, prompt, spec, settings)
        if estimated.images and (warning := small_images_warning(dataset.manifest.image)):
            typer.echo(warning, err=True)
        typer.echo(
            f"{estimated.images} of {total} images to label, {estimated.requests} requests, "
            f"{estimated.prompt_tokens} + {estimated.completion_tokens} tokens, "
            f"{_cost(estimated, read_models(settings.prices).facts(spec.model).as_of)}"
        )
        # Images with a cached raw label need no request, so the bar does not count them.
        total = estimated.images
    if dry_run:
        return None
    ids = [entry.id for entry in dataset.manifest.entries]
    images = dict(zip(ids, dataset.images, strict=True))
    done = 0
    with progress_bar("labelling", total) as show:

        def advance(labelled: int) -> None:
            nonlocal done
            done += labelled
            show(done)

        advance(0)
        labelling = label_images(
            images, classes.names, spec, settings, on_labelled=advance, descriptions=classes.descriptions
        )
        file = await until_interrupted(labelling)
    if file is None:
        typer.echo("interrupted; all answers so far are kept. Run the command again to continue", err=True)
        raise typer.Exit(INTERRUPTED)
    return file


def _cost(estimated: Estimate, as_of: date | None) -> str:
    if estimated.cost is None or estimated.cost_with_cache is None:
        return "price unknown"
    amount, without_cache = _amount(estimated.cost_with_cache), _amount(estimated.cost)
    if without_cache != amount:
        amount += f" ({without_cache} if the provider's prompt cache fails)"
    return amount if as_of is None else f"{amount} at the price of {written(as_of)}"


def _amount(dollars: float) -> str:
    return f"about ${dollars:.2f}" if dollars >= _CENT else "less than $0.01"


def _print_summary(file: LabelFile, path: Path) -> None:
    typer.echo(f"{path}: {len(file.matched)} matched, {len(file.ambiguous)} ambiguous, {len(file.rejected)} rejected")
