"""Merge a PEFT adapter, such as LoRA, into its base model, so that a build can load the result like any other model.

The merged model is saved in a cache.
"""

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
from fedbus.artifacts.sources.hub import check_exists, fetch_file, fetch_json, fetch_tokenizer, loading
from fedbus.bus.process.digests import sha256_of
from fedbus.data.tokens import TOKENIZER_NAME
from fedbus.data.wording import some_of

_AUTO_CLASSES = {"SEQ_CLS": "AutoModelForSequenceClassification", "CAUSAL_LM": "AutoModelForCausalLM"}
"""Classes of transformers by the task type of an adapter. PEFT has no task type for images."""
_HEADS = ("classifier", "score")
"""Names that transformers gives to the modules of classification heads."""


def write_merged(source: str, cache: Path, report: Callable[[str], None]) -> Path:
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
        if file := fetch_file(source, PROCESSOR) or fetch_file(base, PROCESSOR):
            shutil.copyfile(file, written / PROCESSOR)
        if file := fetch_file(base, CARD):
            shutil.copyfile(file, written / CARD)
        if file := fetch_tokenizer(source) or fetch_tokenizer(base):
            shutil.copyfile(file, written / TOKENIZER_NAME)
        # The folder is permanent, because adapters that are trained on this model name it as their base. Its path
        # contains a hash of the files, so that another merge cannot replace them.
        digest = _digest_of(written)
        folder = cache / "merged" / digest[:12] / Path(source).resolve().name
        folder.parent.mkdir(parents=True, exist_ok=True)
        if folder.is_dir() and _digest_of(folder) != digest:
            report(f"{folder} was damaged, and is made again")
            shutil.rmtree(folder)
        # An earlier build may have written the same files.
        with suppress(OSError):
            written.rename(folder)
    report(f"the merged model is in {folder}")
    return folder


def _digest_of(folder: Path) -> str:
    file_digests = "".join(map(sha256_of, filter(Path.is_file, sorted(folder.iterdir()))))
    return hashlib.sha256(file_digests.encode()).hexdigest()


def _base_of(source: str, named: str) -> str:
    """Return the base model of an adapter. A relative path may begin in any folder above the adapter."""
    hint = f"write the folder or the name of that model as base_model_name_or_path into {ADAPTER_CONFIG}"
    if not named:
        raise ExportError(f"the adapter {source} does not name its base model", hint=hint)
    candidates = [Path(named), *(parent / named for parent in Path(source).resolve().parents)]
    base = next((str(candidate) for candidate in candidates if (candidate / CONFIG).is_file()), named)
    try:
        check_exists(base)
    except ExportError as error:
        raise ExportError(f"{source} is an adapter for another model, but {error.message}", hint=hint) from None
    return base


def _merge(source: str, base: str, settings: dict[str, Any]) -> Any:
    """Return the merged torch model. Raise ExportError if weights are missing, or the adapter cannot be merged."""
    from peft import PeftModel, load_peft_weights

    config = transformers.AutoConfig.from_pretrained(base, trust_remote_code=False)
    tensors = load_peft_weights(source, device="cpu")
    head_tensors = [value for name, value in tensors.items() if _is_head(name)]
    head_widths = [len(value) for value in head_tensors if value.ndim == 2]
    # The adapter's head may have another number of classes than the base model, and its settings do not record that.
    # So take the number from the head's weights: the last layer is the one with the fewest outputs.
    if head_widths and min(head_widths) != config.num_labels:
        config.num_labels = min(head_widths)
    model, loaded = getattr(transformers, _model_class(settings, config)).from_pretrained(
        base,
        config=config,
        dtype=torch.float32,
        ignore_mismatched_sizes=True,
        output_loading_info=True,
        trust_remote_code=False,
    )
    adapted = PeftModel.from_pretrained(model, source, torch_device="cpu")
    # The adapter has to supply the weights that the base model lacks, or has in another shape.
    not_loaded = {*loaded["missing_keys"], *(mismatch[0] for mismatch in loaded["mismatched_keys"])}
    missing = []
    for name in sorted(not_loaded):
        if not any(saved.endswith(name) for saved in tensors):
            missing.append(name)
    if missing:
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


def _model_class(settings: dict[str, Any], config: Any) -> Any:
    """Return the name of the class of transformers on which the adapter was trained, as far as that is recorded."""
    by_task_type = _AUTO_CLASSES.get(str(settings.get("task_type")))
    recorded = (settings.get("auto_mapping") or {}).get("base_model_class")
    of_base_model = config.architectures[0] if config.architectures else "AutoModel"
    return by_task_type or recorded or of_base_model


def _is_head(name: str) -> bool:
    """Return whether a saved tensor is a full weight of the classification head, and not a LoRA factor."""
    return ".lora_" not in name and any(part in _HEADS for part in name.split("."))
