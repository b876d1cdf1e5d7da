"""Write a run's model to files in common formats, with its classes and its preprocessing.

The type of its manifest decides which formats are possible.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from fedbus.artifacts.code_manifest import CodeManifest
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.code_model import ENCODED, USAGE, write_tensors
from fedbus.artifacts.exported.inference import inference_pieces
from fedbus.artifacts.exported.model_info import MODEL_INFO, describe_info, model_info
from fedbus.artifacts.exported.offered_classes import offered_manifest, offered_weights
from fedbus.artifacts.exported.pretrained import (
    ADAPTER_WEIGHTS,
    CARD,
    CONFIG,
    WEIGHTS,
    find_config,
    is_own,
    whole_tensors,
    write_adapter,
    write_card,
    write_pretrained,
    write_state,
    write_tokenizer,
    write_tokenizer_settings,
)
from fedbus.artifacts.exported.usage import adapter_usage, usage_section
from fedbus.artifacts.exported.web_files import WEB_FOLDER, suits_web, web_graph, web_usage, write_web_settings
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.bus.process.files import link_or_copy, replacing, write_atomically
from fedbus.bus.process.outputs import Output
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.tables.imputed_values import with_gaps
from fedbus.data.tables.schema import schema_file
from fedbus.data.wording import markdown_text
from fedbus.models.description import describe_precision, describe_predicting, introduction
from fedbus.models.run_model import ExportFormat, RunModel
from fedbus.statistics.fit_tables import coefficient_files
from fedbus.statistics.fits.model import read_model

MODELS = Output("model", last=(CARD,))
INFERENCE = "inference.onnx"
PARAMETERS = "parameters.f32"
Measuring = Callable[[Path], str]
"""Scores an ONNX file, and returns sentences on it for the README.md."""

DEFAULT_FORMS = (ExportFormat.ONNX, ExportFormat.SAFETENSORS, ExportFormat.RAW)
CODE_FORMS = (ExportFormat.SAFETENSORS, ExportFormat.RAW)
"""The formats of a model that has no graph."""
_MAIN_FILES = {
    ExportFormat.ONNX: INFERENCE,
    ExportFormat.INT8: INFERENCE,
    ExportFormat.SAFETENSORS: WEIGHTS,
    ExportFormat.ADAPTER: ADAPTER_WEIGHTS,
    ExportFormat.RAW: PARAMETERS,
}


def check_model_outputs(out: Path, forms: Collection[ExportFormat] = (ExportFormat.ONNX,)) -> None:
    """Raise OutputTakenError if an export into ``out`` would be refused, as far as that is known without the model."""
    names = [_MAIN_FILES[form] for form in forms]
    MODELS.check(*(out / name for name in (CARD, MODEL_INFO, *names)), *exported_files(out))


@contextmanager
def replacing_export(out: Path, sha256: str) -> Iterator[Path]:
    """Yield a folder for the files of the model with this digest, which move into ``out`` at the end of the block.

    Other formats of the same model stay, and the files of another model are deleted.
    """
    card = out / CARD
    is_same_model = card.is_file() and sha256.encode() in card.read_bytes()
    outdated = [] if is_same_model else exported_files(out)
    with MODELS.staging(out, outdated=outdated) as staged:
        if is_same_model and out / CONFIG in exported_files(out):
            # The formats share this file, so a further one extends it.
            MODELS.check(out / CONFIG)
            shutil.copyfile(out / CONFIG, staged / CONFIG)
        yield staged
        if (staged / WEB_FOLDER).exists():
            # The new configuration names only the new graph for transformers.js.
            outdated += MODELS.written_in(out / WEB_FOLDER)


def remove_export(out: Path) -> None:
    """Delete an earlier export, which would pass for the model of a run that has none."""
    MODELS.write_all(out, {}, outdated=exported_files(out))


def exported_files(out: Path) -> list[Path]:
    """Return the files of earlier exports in a folder."""
    return [*MODELS.written_in(out), *MODELS.written_in(out / WEB_FOLDER)]


def possible_formats(model: RunModel) -> tuple[tuple[ExportFormat, ...], str]:
    """Return the default formats that are possible for a model, and a message with the reason if one is not."""
    if isinstance(model.manifest, CodeManifest):
        return CODE_FORMS, ""
    if isinstance(model.manifest, FitManifest):
        return (ExportFormat.ONNX,), ""
    try:
        # Only the error matters here: safetensors needs all tensors of the model, including the frozen ones.
        whole_tensors(model.manifest, model.weights)
    except ModelExportError as error:
        forms = tuple(form for form in DEFAULT_FORMS if form != ExportFormat.SAFETENSORS)
        return forms, f"not exported as {ExportFormat.SAFETENSORS}: {error.message}"
    return DEFAULT_FORMS, ""


def write_model(
    model: RunModel,
    out: Path,
    forms: Collection[ExportFormat] = DEFAULT_FORMS,
    *,
    bases: tuple[Path, ...] = (),
    measure: Measuring = lambda file: "",
) -> list[Path]:
    """Write the model into ``out``, and return the paths.

    Every format gets a README.md, a file with the classes and the preprocessing, and the schema or tokenizer if any.

    Args:
        model: the model to export.
        out: folder for the files.
        forms: formats to write.
        bases: folders in which to look for the base model's Hugging Face configuration if the artifacts lack it.
        measure: called with the ONNX file of the format ``int8``.

    Raises:
        ModelExportError: the model cannot be written in one of the formats.
        OutputTakenError: it would replace a foreign or an edited file. After either error, ``out`` is unchanged.
    """
    with replacing_export(out, model.sha256) as staged:
        paths = write_model_files(model, staged, forms, bases=bases, measure=measure)
    return [out / path.relative_to(staged) for path in paths]


def write_model_files(
    model: RunModel,
    out: Path,
    forms: Collection[ExportFormat],
    *,
    bases: tuple[Path, ...] = (),
    measure: Measuring = lambda file: "",
) -> list[Path]:
    """Do as ``write_model`` does, in the folder of ``replacing_export``."""
    if model.why_untrained:
        raise ModelExportError(f"{model.run} has no trained model", hint=model.why_untrained)
    if isinstance(model.manifest, CodeManifest):
        return _write_code_model(model, model.manifest, out, forms)
    if isinstance(model.manifest, FitManifest):
        return _write_fit(model, model.manifest, out, forms)
    return _write_graph_model(model, model.manifest, out, forms, bases, measure)


def _write_graph_model(
    model: RunModel,
    manifest: ArtifactManifest,
    out: Path,
    forms: Collection[ExportFormat],
    bases: tuple[Path, ...],
    measure: Measuring,
) -> list[Path]:
    eight_bits = ExportFormat.INT8 in forms
    has_onnx = eight_bits or ExportFormat.ONNX in forms
    # The weights of a ``fedbus.Model`` are for ``load_state_dict``, not for Hugging Face's ``from_pretrained``.
    is_pretrained = ExportFormat.SAFETENSORS in forms and not is_own(manifest)
    # The graphs take all weights, and drop the logits of unlearned classes. The other formats drop their rows.
    weights = model.weights
    if model.outputs:
        weights = offered_weights(manifest, weights, model.outputs)
        manifest = offered_manifest(manifest, model.outputs)
    config = find_config(manifest, weights, bases) if is_pretrained else None
    is_for_web = has_onnx and (eight_bits or is_pretrained) and suits_web(manifest, config)
    paths = []
    if config is not None:
        paths += write_pretrained(out, manifest, weights, config)
    elif ExportFormat.SAFETENSORS in forms:
        paths += write_state(out, manifest, weights)
    if has_onnx:
        paths += _write_graphs(model, manifest, out, eight_bits=eight_bits, is_for_web=is_for_web)
    paths += write_tokenizer(out, model.files)
    has_adapter = ExportFormat.ADAPTER in forms
    if is_pretrained or is_for_web or has_adapter:
        paths += write_tokenizer_settings(out, manifest, model.files)
    if has_adapter:
        paths += write_adapter(out, manifest, weights)
    paths += _write_raw_and_schema(model, out, forms)
    write_atomically(out / MODEL_INFO, model_info(manifest, model.scaling, model.outputs))
    if is_for_web:
        paths += write_web_settings(out, manifest, eight_bits=eight_bits)

    onnx_file = INFERENCE if has_onnx else ""
    sections = [
        introduction(model),
        measure(out / INFERENCE) if eight_bits else describe_precision(manifest),
        describe_predicting(manifest.model, has_table=model.table is not None) if has_onnx else "",
        usage_section(manifest, pretrained=is_pretrained, onnx=onnx_file, scaling=model.scaling, table=model.table),
        adapter_usage(manifest) if has_adapter else "",
        web_usage(manifest) if is_for_web else "",
        describe_info(manifest, model.scaling, model.outputs),
    ]
    card = write_card(out, manifest, "\n\n".join(filter(None, sections)))
    return [*dict.fromkeys(paths), out / MODEL_INFO, card]


def _write_graphs(
    model: RunModel, manifest: ArtifactManifest, out: Path, *, eight_bits: bool, is_for_web: bool
) -> list[Path]:
    """Write the ONNX file, and perhaps the one for transformers.js."""

    def write(path: Path, *, for_web: bool) -> None:
        pieces = inference_pieces(
            manifest,
            model.files,
            model.weights,
            scaling=model.scaling,
            eight_bits=eight_bits,
            for_web=for_web,
            outputs=model.outputs,
            properties=_origin(model),
        )
        with replacing(path) as file:
            file.writelines(pieces)

    write(out / INFERENCE, for_web=False)
    if not is_for_web:
        return [out / INFERENCE]
    for_web = web_graph(out, eight_bits=eight_bits)
    for_web.parent.mkdir(exist_ok=True)
    if isinstance(manifest.model, ImageSpec):
        link_or_copy(out / INFERENCE, for_web)
    else:
        write(for_web, for_web=True)
    return [out / INFERENCE, for_web]


def _origin(model: RunModel) -> dict[str, str]:
    """Return the metadata that say which model an ONNX file has."""
    return {"run": model.run, "round": str(model.round), "sha256": model.sha256}


def _write_code_model(
    model: RunModel, manifest: CodeManifest, out: Path, forms: Collection[ExportFormat]
) -> list[Path]:
    """Write the tensors of a model that own code defines, and a README.md."""
    if others := sorted(set(forms) - set(CODE_FORMS)):
        raise ModelExportError(
            f"only the sites' own code knows this model, so it has no format {others[0]}",
            hint="use --format safetensors or raw",
        )
    paths = [write_tensors(out, manifest, model.trained)] if ExportFormat.SAFETENSORS in forms else []
    sections = [f"# {markdown_text(manifest.name)}", introduction(model)]
    if paths:
        sections.append(USAGE)
    if model.table:
        sections.append(ENCODED)
    write_atomically(out / CARD, "\n\n".join(sections).encode() + b"\n")
    return [*paths, *_write_raw_and_schema(model, out, forms), out / CARD]


def _write_fit(model: RunModel, manifest: FitManifest, out: Path, forms: Collection[ExportFormat]) -> list[Path]:
    """Write a statistical model as a graph and as a table of coefficients, with a README.md."""
    # Imported here, because onnx loads slowly.
    from fedbus.statistics.fit_export import readme_of, write_graph

    if model.fitted is None or model.table is None:
        raise ModelExportError(
            f"round {model.round} of {model.run} is only a step of a fit, and not its result",
            hint="only a fit that has converged has a model, which is that of its last round",
        )
    if others := sorted(set(forms) - {ExportFormat.ONNX}):
        raise ModelExportError(f"a model from sums has no format {others[0]}", hint="use --format onnx")
    coefficients = []
    for name, content in coefficient_files(model.fitted).items():
        write_atomically(out / name, content)
        coefficients.append(out / name)
    filled_by = model.table if model.has_prepared_rows else None
    write_graph(read_model(model.content), manifest, out / INFERENCE, _origin(model), filled_by)
    write_atomically(out / CARD, readme_of(model.fitted, model.table, introduction(model), INFERENCE).encode())
    return [out / INFERENCE, *coefficients, *_write_raw_and_schema(model, out, forms), out / CARD]


def _write_raw_and_schema(model: RunModel, out: Path, forms: Collection[ExportFormat]) -> list[Path]:
    paths = []
    if ExportFormat.RAW in forms:
        write_atomically(out / PARAMETERS, model.content)
        paths.append(out / PARAMETERS)
    if model.table is not None:
        schema = schema_file(with_gaps(model.table, model.scaling), model.scaling)
        write_atomically(out / SCHEMA_NAME, schema.to_json())
        paths.append(out / SCHEMA_NAME)
    return paths
