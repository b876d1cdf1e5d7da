"""``fedbus model export``: write a trained model in formats that other tools read."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.views.best import name_of
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA
from fedbus.bus.process.outputs import together
from fedbus.bus.recording.files import is_recording_name
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.command_groups import claims
from fedbus.cli.shared.console import console, errors, print_notice
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.cli.shared.round_option import ModelRound, round_choice
from fedbus.cli.shared.run_source import RunOrRecording, opened_run, prepared_beside
from fedbus.cli.shared.token_options import for_researchers
from fedbus.data.wording import markdown_text
from fedbus.models.description import describe_best, describe_eight_bits, describe_result, describe_unlearned
from fedbus.models.export import (
    DEFAULT_FORMS,
    INFERENCE,
    check_model_outputs,
    exported_files,
    possible_formats,
    write_model,
)
from fedbus.models.file_score import find_held_out, score_file
from fedbus.models.run_model import ExportFormat, RunModel, fetched_model
from fedbus.preparing.models.pretrained import all_pretrained
from fedbus.runs.models import BEST, RoundChoice

_NOT_RECORDED = (
    "The test examples are not in this recording. To measure the file, export it from the broker, or from a "
    "recording with --include all. For images, fedbus evaluate also compares two ONNX files on a prepared dataset."
)
_NOT_ON_SERVER = "The server has no test examples of this run, so check the file on your own with model predict."


@claims("out")
@for_researchers
@asynchronous
async def export(
    run: RunOrRecording,
    out: Annotated[Path, typer.Option("--out", "-o", help="Folder for the exported files.")],
    number: ModelRound = None,
    forms: Annotated[
        list[ExportFormat] | None,
        typer.Option(
            "--format",
            help="Format to write. Repeat it for several. int8 is onnx with 8-bit weights, and is scored on the "
            "test examples. Default: onnx, safetensors and raw.",
        ),
    ] = None,
    base: Annotated[
        Path | None,
        typer.Option("--base", help="Folder of the base model, needed if the artifacts do not contain its config."),
    ] = None,
) -> None:
    """Export a trained model as ONNX, in Hugging Face format and as raw parameters.

    In Hugging Face format, LoRA weights are merged (safetensors) or written separately (adapter). An earlier export
    in the folder is replaced, unless it has been edited.
    """
    if {ExportFormat.SAFETENSORS, ExportFormat.ADAPTER} <= set(forms or ()):
        raise typer.BadParameter(
            "write the formats safetensors and adapter to separate folders: from_pretrained loads only one of them"
        )
    if {ExportFormat.ONNX, ExportFormat.INT8} <= set(forms or ()):
        raise typer.BadParameter(f"write the formats onnx and int8 to separate folders: both are called {INFERENCE}")
    if (Path(run) / INFERENCE).is_file() and not any(map(is_recording_name, Path(run).iterdir())):
        raise typer.BadParameter(f"{run} is an export already; name its run, or the run's folder", param_hint="RUN")
    choice = round_choice(number)
    check_model_outputs(out, forms or DEFAULT_FORMS)
    existing_files = set(exported_files(out))
    # These folders can supply files of the base model that the run or its recording lacks.
    bases = (base or DEFAULT_ARTIFACTS,)
    prepared = prepared_beside(run)
    artifacts = (*bases, *prepared, *all_pretrained())
    datasets = (*prepared, DEFAULT_HELD_OUT_DATA)
    eight_bits = ExportFormat.INT8 in (forms or ())
    async with (
        opened_run(run, command="model") as source,
        fetched_model(source.bus, source.started, choice, artifacts=artifacts, for_eight_bits=eight_bits) as model,
    ):
        if not model.why_untrained:
            on_round = _note_on_round(run, model, choice, on_request=source.started.config.rounds_on_request)
            for note in filter(None, (on_round, describe_unlearned(model))):
                errors.print(note, soft_wrap=True)
        chosen = tuple(forms or ())
        if not chosen:
            chosen, note_on_omitted = await asyncio.to_thread(possible_formats, model)
            if note_on_omitted:
                errors.print(note_on_omitted, soft_wrap=True)
        held_out = await find_held_out(source.bus, source.started, datasets) if eight_bits else None
        measured: dict[str, str] = {}
        step = "scoring the 8-bit file" if held_out else "exporting"
        # The files then move in this thread, which can delay a signal.
        with progress_bar(step) as progress, together(out):

            def measure(file: Path) -> str:
                score = score_file(file, held_out, model.scaling, progress, model.unlearned) if held_out else None
                measured[file.name] = describe_eight_bits(model, file.stat().st_size, score)
                return f"`{file.name}` has {markdown_text(measured[file.name])}."

            paths = await asyncio.to_thread(write_model, model, out, chosen, bases=bases, measure=measure)
    for path in paths:
        line = f"{path}{' (replaced)' if path in existing_files else ''}"
        console.print(f"{line}: {measured[path.name]}" if path.name in measured else line, soft_wrap=True)
    for path in sorted(path for path in existing_files if not path.exists()):
        console.print(f"{path} (removed, because it does not fit the new files)", soft_wrap=True)
    if measured and held_out is None:
        print_notice(_NOT_RECORDED if source.started.config.has_held_out else _NOT_ON_SERVER)


def _note_on_round(run: str, model: RunModel, choice: RoundChoice, *, on_request: bool) -> str:
    """Return a sentence on the exported round, unless its number was given."""
    if choice == BEST:
        return f"{run}: {describe_best(model)}"
    if choice is not None:
        return ""
    if model.run_shares_model:
        return f"{run}: exporting {name_of(model.round)}, which pages get"
    if model.round == 0:
        return f"{run} has not produced a model yet; exporting its base model"
    if on_request:
        return f"{run}: exporting {name_of(model.round)}, its newest model"
    about = model.warning or describe_result(model)
    return f"{run}: {about}" if about else ""
