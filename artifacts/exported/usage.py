"""Write the usage section of an exported model's README.md: Python programs that predict without fedbus."""

from __future__ import annotations

from fedbus.artifacts.exported import table_program
from fedbus.artifacts.exported.image_program import image_usage
from fedbus.artifacts.exported.inference import MODEL_SPEC_KEY
from fedbus.artifacts.exported.model_info import MODEL_INFO
from fedbus.artifacts.exported.pretrained import is_own
from fedbus.artifacts.graph_names import ESTIMATE, INPUTS, LOGITS, PIXELS
from fedbus.artifacts.manifest import POOLING_KEY, TOKENIZER, ArtifactManifest
from fedbus.artifacts.model_input import input_of
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts, TextClassifierSpec, TextSpec, target_scale_in
from fedbus.bus.process.usage_reports import HUGGING_FACE, ONNXRUNTIME, code_without_reports
from fedbus.data.tables.schema import Scaling, TableSchema
from fedbus.data.tokens import TOKENIZER_NAME
from fedbus.data.wording import markdown_text, some_of

_EXAMPLE_TEXTS = '["You have won a prize! Reply now to claim it.", "Shall we meet at noon?"]'


def usage_section(
    manifest: ArtifactManifest,
    *,
    pretrained: bool,
    onnx: str = "",
    scaling: Scaling | None = None,
    table: TableSchema | None = None,
) -> str:
    """Return Markdown with programs that load the exported files, or an empty text if there is nothing to describe.

    For standardised data, the text also lists the columns with their mean and standard deviation.

    Args:
        manifest: the manifest of the artifacts that the model was trained with.
        pretrained: whether ``from_pretrained`` of transformers can load the folder as a full model.
        onnx: the name of the ONNX file, if there is one.
        scaling: the standardisation of the training data, if any. The ONNX file applies it itself.
        table: the schema of the table with the training data, if any.
    """
    if isinstance(manifest.model, TextClassifierSpec):
        return _text_usage(manifest, pretrained=pretrained, onnx=onnx)
    if not isinstance(manifest.model, ImageSpec):
        program = _with_examples(manifest.model, onnx, table)
        columns = _columns_table(manifest.model, scaling, onnx) if scaling else ""
        return f"{program}\n\n{columns}".strip()
    programs = [_image_with_transformers(manifest)] if pretrained else []
    if onnx:
        programs.append(_image_with_onnxruntime(manifest, onnx))
    return "\n\n".join(["## Use it", image_usage(input_of(manifest)), *programs])


def _with_examples(model: ModelFacts, file: str, table: TableSchema | None) -> str:
    """Return the program for a model of vectors or a language model. `file` is the ONNX file, or empty.

    If the training data were a table that CSV can hold, with one value in each cell, the program reads new rows from a
    CSV file. That is useful even without an ONNX file. Otherwise, the program predicts for an array of zeros.
    """
    if table is not None and table_program.has_plain_cells(table):
        return table_program.table_usage(table, _output_code(model, file) if file else "")
    if not file:
        return ""
    content = "token ids" if isinstance(model, TextSpec) else "values"
    shape = ", ".join(map(str, model.input_shape))
    return f"""## Use it

With onnxruntime, for examples float32 [n, {shape}] of {content}:

```python
{code_without_reports(ONNXRUNTIME)}
import json, numpy, onnxruntime

examples = numpy.zeros((1, {shape}), "float32")
{_output_code(model, file)}
```"""


def _output_code(model: ModelFacts, file: str) -> str:
    """Return the end of a program. It prints the prediction for each of the `examples`, which are an array."""
    if target_scale_in(model):
        return f"""session = onnxruntime.InferenceSession("{file}", providers=["CPUExecutionProvider"])
print(session.run(["{ESTIMATE}"], {{"{INPUTS}": examples}})[0])"""
    # A text model returns logits for every position. The program predicts only the token after the last one.
    last = "[:, -1]" if isinstance(model, TextSpec) else ""
    return f"""session = onnxruntime.InferenceSession("{file}", providers=["CPUExecutionProvider"])
classes = json.loads(session.get_modelmeta().custom_metadata_map["{MODEL_SPEC_KEY}"])["classes"]
logits = session.run(["{LOGITS}"], {{"{INPUTS}": examples}})[0]{last}
print([classes[at] for at in logits.argmax(axis=1)])"""


def _columns_table(model: ModelFacts, scaling: Scaling, onnx: str) -> str:
    """Return a table with the name, mean and standard deviation of each input value, and the class names."""
    names = scaling.columns or tuple(f"value {number}" for number in range(len(scaling.mean)))
    onnx_note = f"`{onnx}` takes the original values and does this itself. " if onnx else ""
    lines = [
        "## Columns and classes",
        "",
        "An example has these values, in this order. The model was trained on (value - mean) / standard deviation.",
        f"{onnx_note}If you use only the weights, standardise the values first.",
        "",
        "| column | mean | standard deviation |",
        "| --- | --- | --- |",
    ]
    for name, mean, deviation in zip(names, scaling.mean, scaling.deviation, strict=True):
        lines.append(f"| {markdown_text(name)} | {mean:.9g} | {deviation:.9g} |")
    if not target_scale_in(model):
        lines += ["", f"The classes, in the order of the logits: {markdown_text(some_of(model.classes, 100))}."]
    return "\n".join(lines)


def adapter_usage(manifest: ArtifactManifest) -> str:
    """Return the section that loads a LoRA adapter with peft, or "" if only its owner can build the base model."""
    if is_own(manifest):
        return ""
    inputs = "Sequence" if isinstance(manifest.model, TextClassifierSpec) else "Image"
    model_class = f"AutoModelFor{inputs}Classification"
    return f"""## Load the adapter

The base model needs the run's classes, whose number and order can differ from its own:

```python
{code_without_reports(HUGGING_FACE)}
import json, pathlib
from peft import PeftConfig, PeftModel
from transformers import {model_class}

classes = dict(enumerate(json.loads(pathlib.Path("{MODEL_INFO}").read_bytes())["classes"]))
name = PeftConfig.from_pretrained(".").base_model_name_or_path
base = {model_class}.from_pretrained(
    name, id2label=classes, ignore_mismatched_sizes=True, trust_remote_code=False
)
model = PeftModel.from_pretrained(base, ".").eval()
```"""


def _image_with_transformers(manifest: ArtifactManifest) -> str:
    config = manifest.base.get("config")
    # transformers only wraps the models of timm, so their weights load only if timm is installed.
    is_timm = isinstance(config, dict) and config.get("model_type") == "timm_wrapper"
    packages = ", timm and torchvision" if is_timm else ""
    return f"""With transformers{packages}. The image processor resizes the photo:

```python
{code_without_reports(HUGGING_FACE)}
from transformers import AutoImageProcessor, AutoModelForImageClassification

model = AutoModelForImageClassification.from_pretrained(".", trust_remote_code=False)
processor = AutoImageProcessor.from_pretrained(".", trust_remote_code=False)
logits = model(**processor(photo, return_tensors="pt")).logits
print(model.config.id2label[logits.argmax().item()])
```"""


def _image_with_onnxruntime(manifest: ArtifactManifest, file: str) -> str:
    model = manifest.images
    shape = (model.height, model.width, model.channels)
    return f"""With onnxruntime:

```python
{code_without_reports(ONNXRUNTIME)}
import json, numpy, onnxruntime

session = onnxruntime.InferenceSession("{file}", providers=["CPUExecutionProvider"])
pixels = (numpy.asarray(picture).reshape{shape} / 255 - {list(model.mean)}) / {list(model.std)}
logits = session.run(["{LOGITS}"], {{"{PIXELS}": pixels.transpose(2, 0, 1)[None].astype("float32")}})[0]
print(json.loads(session.get_modelmeta().custom_metadata_map["{MODEL_SPEC_KEY}"])["classes"][logits.argmax()])
```"""


def _text_usage(manifest: ArtifactManifest, *, pretrained: bool, onnx: str) -> str:
    """Return the programs for a text classifier. The arguments are those of ``usage_section``."""
    assert isinstance(manifest.model, TextClassifierSpec)
    lacks_tokenizer = TOKENIZER not in manifest.files and not manifest.model.may_take_bytes
    programs = [f"First copy the `{TOKENIZER_NAME}` of the training data into this folder."] if lacks_tokenizer else []
    if onnx:
        programs.append(_texts_with_onnxruntime(onnx, has_tokenizer=lacks_tokenizer or TOKENIZER in manifest.files))
    # transformers has no tokenizer whose tokens are plain bytes.
    if pretrained and (lacks_tokenizer or TOKENIZER in manifest.files):
        programs.append(_texts_with_transformers(manifest))
    return "\n\n".join(["## Use it", *programs]) if programs else ""


def _texts_with_onnxruntime(file: str, *, has_tokenizer: bool) -> str:
    if has_tokenizer:
        imports = "\nfrom tokenizers import Tokenizer"
        encode = f"""tokenizer = Tokenizer.from_file("{TOKENIZER_NAME}")
tokenizer.enable_truncation(model["tokens"])
tokenizer.enable_padding(length=model["tokens"], pad_id=model["padding"])
ids = numpy.array([encoding.ids for encoding in tokenizer.encode_batch(texts)], "float32")"""
    else:
        # Each byte is a token.
        imports = ""
        encode = """ids = numpy.full((len(texts), model["tokens"]), model["padding"], "float32")
for row, text in zip(ids, texts):
    encoded = text.encode()[: len(row)]
    row[: len(encoded)] = list(encoded)"""
    return f"""With onnxruntime{" and tokenizers" if has_tokenizer else ""}, in this folder:

```python
{code_without_reports(ONNXRUNTIME)}
import json, numpy, onnxruntime{imports}

texts = {_EXAMPLE_TEXTS}
session = onnxruntime.InferenceSession("{file}", providers=["CPUExecutionProvider"])
model = json.loads(session.get_modelmeta().custom_metadata_map["{MODEL_SPEC_KEY}"])
{encode}
logits = session.run(["{LOGITS}"], {{"{INPUTS}": ids}})[0]
print([model["classes"][at] for at in logits.argmax(axis=1)])
```"""


def _texts_with_transformers(manifest: ArtifactManifest) -> str:
    """Return a program with a pipeline, or one that repeats fedbus's own mean pooling if the manifest records that."""
    pooling = manifest.base.get(POOLING_KEY)
    if not isinstance(pooling, dict):
        return f"""With transformers:

```python
{code_without_reports(HUGGING_FACE)}
from transformers import pipeline

classify = pipeline("text-classification", model=".", trust_remote_code=False)
texts = {_EXAMPLE_TEXTS}
print(classify(texts, truncation=True, max_length={manifest.model.input_shape[0]}))
```"""
    # The head takes the mean token of each of the `layers`, centred and then scaled to the norm `length`.
    return f"""With transformers, which has no class for this model, because its head takes the mean of all tokens:

```python
{code_without_reports(HUGGING_FACE)}
import torch
from safetensors.torch import load_file
from transformers import AutoModel, AutoTokenizer

texts = {_EXAMPLE_TEXTS}
encoder = AutoModel.from_pretrained(".", trust_remote_code=False)
tokenizer = AutoTokenizer.from_pretrained(".", trust_remote_code=False)
tensors = load_file("model.safetensors")
batch = tokenizer(texts, truncation=True, max_length={manifest.model.input_shape[0]}, padding=True, return_tensors="pt")
mask = batch["attention_mask"][:, :, None]
with torch.no_grad():
    states = encoder(**batch, output_hidden_states=True).hidden_states
means = torch.stack([(states[layer] * mask).sum(1) / mask.sum(1) for layer in {pooling["layers"]}], 1)
features = {pooling["length"]:.9g} * torch.nn.functional.normalize(means - tensors["centre"], dim=-1)
logits = features.flatten(1) @ tensors["head.weight"].T + tensors["head.bias"]
print([encoder.config.id2label[at] for at in logits.argmax(1).tolist()])
```"""
