"""Find the model in what training tools leave behind: checkpoints of a Trainer, adapters of PEFT, and single files."""

from __future__ import annotations

import hashlib
import shutil
import tempfile
import warnings
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import torch
import transformers

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.exported.pretrained import ADAPTER_CONFIG, CARD, CONFIG, PROCESSOR
from fedbus.artifacts.sources.hub import CHECKPOINT, check_exists, fetch_file, fetch_json, fetch_tokenizer, loading
from fedbus.bus.process.files import sha256_of
from fedbus.data.tokens import TOKENIZER_NAME
from fedbus.data.wording import some_of

_HINT_FORMAT = "write a function that {}, and returns it as a fedbus.Model; pass it as --model FILE.py:FUNCTION"
_LAYERS_HINT = _HINT_FORMAT.format("creates the same layers in PyTorch, copies the weights into them")
_FILE_ADVICE = {
    (".pt", ".pth", ".bin"): (
        "a file of PyTorch, which does not contain the model's Python code",
        _HINT_FORMAT.format("creates the module, calls load_state_dict(torch.load({file!r}, map_location='cpu'))"),
    ),
    (".safetensors",): (
        "a file of weights, which does not contain the model's code",
        _HINT_FORMAT.format("creates the module, calls safetensors.torch.load_model(module, {file!r})"),
    ),
    (".ckpt",): (
        "a checkpoint, which does not contain the model's code",
        _HINT_FORMAT.format("loads the module, for Lightning with load_from_checkpoint({file!r}, map_location='cpu')"),
    ),
    (".onnx", ".tflite", ".pb", ".gguf"): ("a graph for predictions, and fedbus trains PyTorch modules", _LAYERS_HINT),
    (".h5", ".hdf5", ".keras"): ("a model of Keras, and fedbus trains PyTorch modules", _LAYERS_HINT),
    (".pkl", ".pickle", ".joblib"): ("a pickled object, and fedbus trains PyTorch modules", _LAYERS_HINT),
}
"""What a file is and how to go on, by the endings of its name."""
_AUTO_CLASSES = {"SEQ_CLS": "AutoModelForSequenceClassification", "CAUSAL_LM": "AutoModelForCausalLM"}
"""Classes of transformers by the task type of an adapter. PEFT has no task type for images."""
_HEADS = ("classifier", "score")


def prepare_model_folder(source: str, cache: Path, *, report: Callable[[str], None] = lambda _: None) -> str:
    """Return the folder or the name on the hub from which transformers can load the model that `source` stands for.

    For the folder of a Trainer, this is its best checkpoint, or else its last. An adapter is merged into its base
    model, and the result is stored below `cache`. `report` is called with a line about each such decision.

    Raises:
        ExportError: `source` is a file or a folder without such a model, or the adapter cannot be merged.
    """
    path = Path(source)
    if path.is_file():
        if not (_has_model(path.parent) and path.stem in ("config", "model", "pytorch_model", "adapter_model")):
            raise _file_error(path)
        path = path.parent
        source = str(path)
    if path.is_dir() and not _has_model(path):
        source = str(_checkpoint(path, report))
    check_exists(source)
    if fetch_file(source, CONFIG) is None and fetch_file(source, ADAPTER_CONFIG) is not None:
        return str(_write_merged(source, cache, report))
    return source


def _has_model(folder: Path) -> bool:
    return (folder / CONFIG).is_file() or (folder / ADAPTER_CONFIG).is_file()


def _file_error(file: Path) -> ExportError:
    unknown = "a file, not the folder of a model", _HINT_FORMAT.format("creates the module")
    what, hint = next((texts for endings, texts in _FILE_ADVICE.items() if file.suffix.lower() in endings), unknown)
    return ExportError(f"{file} is {what}", hint=hint.format(file=str(file)))


def _checkpoint(folder: Path, report: Callable[[str], None]) -> Path:
    """Return the best or the last checkpoint in a Trainer's folder."""
    inner = sorted(path for path in folder.iterdir() if _has_model(path))
    steps = {int(match[1]): path for path in inner if (match := CHECKPOINT.fullmatch(path.name))}
    if not steps:
        if inner:
            raise ExportError(
                f"{folder} has no {CONFIG}", hint=f"name one of its models: {some_of([*map(str, inner)])}"
            )
        files = sorted(path for path in folder.iterdir() if any(path.suffix.lower() in ends for ends in _FILE_ADVICE))
        if files:
            error = _file_error(files[0])
            raise ExportError(f"{folder} has no {CONFIG}, and {error.message}", hint=error.hint)
        raise ExportError(f"{folder} has no {CONFIG}", hint="name a folder that save_pretrained wrote")
    last = steps[max(steps)]
    # The Trainer records a path from its own working directory.
    best = folder / Path(str(fetch_json(str(last), "trainer_state.json").get("best_model_checkpoint"))).name
    chosen, why = (best, "best") if best in inner else (last, "last")
    report(f"using {chosen}, the {why} checkpoint in {folder}")
    return chosen


def _write_merged(source: str, cache: Path, report: Callable[[str], None]) -> Path:
    """Write the base model of an adapter with the adapter merged into its weights, and return the folder."""
    settings = fetch_json(source, ADAPTER_CONFIG)
    base = _base_of(source, str(settings.get("base_model_name_or_path") or ""))
    report(f"merging the adapter {source} into its base model {base}")
    with loading(source), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        model = _merge(source, base, settings)
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache) as temporary:
        written = Path(temporary) / "model"
        model.save_pretrained(written)
        for name, places in ((PROCESSOR, (source, base)), (CARD, (base,))):
            if file := next(filter(None, (fetch_file(place, name) for place in places)), None):
                shutil.copyfile(file, written / name)
        if file := fetch_tokenizer(source) or fetch_tokenizer(base):
            shutil.copyfile(file, written / TOKENIZER_NAME)
        # The folder stays, because adapters that are trained on this model name it as their base.
        digest = hashlib.sha256("".join(map(sha256_of, sorted(written.iterdir()))).encode()).hexdigest()
        folder = cache / "merged" / digest[:12] / Path(source).resolve().name
        folder.parent.mkdir(parents=True, exist_ok=True)
        # An earlier build may have written the same files.
        with suppress(OSError):
            written.rename(folder)
    report(f"the merged model is in {folder}")
    return folder


def _base_of(source: str, named: str) -> str:
    """Return the base model of an adapter. A relative path may begin in any folder above the adapter."""
    places = [Path(named), *(parent / named for parent in Path(source).resolve().parents)] if named else []
    base = next((str(place) for place in places if (place / CONFIG).is_file()), named)
    hint = f"write the folder or the name of that model as base_model_name_or_path into {ADAPTER_CONFIG}"
    if not base:
        raise ExportError(f"the adapter {source} does not name its base model", hint=hint)
    try:
        check_exists(base)
    except ExportError as error:
        raise ExportError(f"{source} is an adapter for another model, but {error.message}", hint=hint) from None
    return base


def _merge(source: str, base: str, settings: dict[str, Any]) -> Any:
    from peft import PeftModel, load_peft_weights

    config = transformers.AutoConfig.from_pretrained(base)
    tensors = load_peft_weights(source, device="cpu")
    heads = [value for name, value in tensors.items() if value.ndim == 2 and _is_head(name)]
    # An adapter has the weights of its head, but not its number of classes. The last layer is the narrowest.
    if heads and (classes := min(map(len, heads))) != config.num_labels:
        config.num_labels = classes
    recorded = (settings.get("auto_mapping") or {}).get("base_model_class")
    auto_class = _AUTO_CLASSES.get(str(settings.get("task_type")))
    name = auto_class or recorded or next(iter(config.architectures or ()), "AutoModel")
    model, loaded = getattr(transformers, name).from_pretrained(
        base, config=config, dtype=torch.float32, ignore_mismatched_sizes=True, output_loading_info=True
    )
    adapted = PeftModel.from_pretrained(model, source, torch_device="cpu")
    random = {*loaded["missing_keys"], *(mismatch[0] for mismatch in loaded["mismatched_keys"])}
    if missing := sorted(name for name in random if not any(saved.endswith(name) for saved in tensors)):
        raise ExportError(
            f"neither the adapter {source} nor its base model has the weights {some_of(missing)}",
            hint="save the adapter with these layers in modules_to_save, or save the result of merge_and_unload()",
        )
    if not hasattr(adapted.base_model, "merge_and_unload"):
        raise ExportError(
            f"an adapter of the type {settings.get('peft_type')} cannot be merged into the weights of a model",
            hint=f"build from its base model: --model {base}",
        )
    return adapted.merge_and_unload()


def _is_head(name: str) -> bool:
    return ".lora_" not in name and any(part in _HEADS for part in name.split("."))
