"""``fedbus model export``: write a trained model in formats that other tools read."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.views.best import name_of
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.tools.analysis.model_description import describe_best
from fedbus.tools.analysis.model_export import check_folder, possible_formats, write_model
from fedbus.tools.analysis.run_model import ExportFormat, fetched_model
from fedbus.tools.cli.shared.async_commands import asynchronous
from fedbus.tools.cli.shared.console import console, errors
from fedbus.tools.cli.shared.round_option import ModelRound, round_choice
from fedbus.tools.cli.shared.run_source import RunOrRecording, opened_run
from fedbus.tools.cli.shared.token_options import for_researchers
from fedbus.tools.run_control.pretrained_artifacts import all_pretrained
from fedbus.tools.run_control.run_models import BEST

app = typer.Typer(no_args_is_help=True, help="Export trained models.")


@app.command()
@for_researchers
@asynchronous
async def export(
    run: RunOrRecording,
    out: Annotated[Path, typer.Option("--out", "-o", help="Folder for the exported files.")],
    number: ModelRound = None,
    forms: Annotated[
        list[ExportFormat] | None,
        typer.Option("--format", help="Format to write. Repeat it for several. Default: onnx, safetensors and raw."),
    ] = None,
    base: Annotated[
        Path | None,
        typer.Option("--base", help="Folder of the base model, needed if the artifacts do not contain its config."),
    ] = None,
) -> None:
    """Export a trained model as ONNX, in Hugging Face format and as raw parameters.

    In Hugging Face format, LoRA weights are merged (safetensors) or written separately (adapter). The folder must be
    empty or contain an earlier export, which is replaced.
    """
    if {ExportFormat.SAFETENSORS, ExportFormat.ADAPTER} <= set(forms or ()):
        raise typer.BadParameter(
            "write the formats safetensors and adapter to separate folders: from_pretrained loads only one of them"
        )
    choice = round_choice(number)
    check_folder(out)
    existing_files = set(out.glob("*"))
    # These folders can supply files of the base model that the run or its recording lacks.
    bases = (base or DEFAULT_ARTIFACTS,)
    async with (
        opened_run(run, command="model") as source,
        fetched_model(source.bus, source.started, choice, artifacts=(*bases, *all_pretrained())) as model,
    ):
        # Without --round, the newest model is exported. But if the run serves a model to web pages while it trains,
        # the served model is exported, which can be an older one.
        if choice is None and model.run_shares_model:
            errors.print(f"{run}: exporting {name_of(model.round)}, which pages get", soft_wrap=True)
        if choice is None and model.round == 0 and not model.run_shares_model:
            errors.print(f"{run} has not produced a model yet; exporting its base model", soft_wrap=True)
        elif choice is None and model.warning:
            errors.print(model.warning, soft_wrap=True)
        elif choice is None and model.best and model.best.round != model.round and not model.run_shares_model:
            other = f"--round best selects {model.best.name}"
            errors.print(f"{run}: exporting round {model.round}, the newest; {other}", soft_wrap=True)
        elif choice == BEST:
            errors.print(f"{run}: {describe_best(model)}", soft_wrap=True)
        chosen = tuple(forms or ())
        if not chosen:
            chosen, note_on_omitted = await asyncio.to_thread(possible_formats, model)
            if note_on_omitted:
                errors.print(note_on_omitted, soft_wrap=True)
        paths = await asyncio.to_thread(write_model, model, out, chosen, bases=bases)
    for path in paths:
        console.print(f"{path}{' (replaced)' if path in existing_files else ''}", soft_wrap=True)
