"""Write the files that transformers.js loads from an exported folder, and an example page for the README.md."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from fedbus.artifacts.class_settings import class_settings
from fedbus.artifacts.exported.image_processor import plain_settings, processor_settings
from fedbus.artifacts.exported.pretrained import CONFIG, PROCESSOR, write_json
from fedbus.artifacts.manifest import TOKENIZER, ArtifactManifest
from fedbus.artifacts.model_input import ModelInput, input_of
from fedbus.artifacts.model_specs import ImageSpec, TextClassifierSpec

LIBRARY = "https://cdn.jsdelivr.net/npm/@huggingface/transformers@4.3.2"
_SERVE = "python -m http.server --bind 127.0.0.1"
WEB_FOLDER = Path("onnx")
_WEB_GRAPHS = {"fp32": WEB_FOLDER / "model.onnx", "q8": WEB_FOLDER / "model_quantized.onnx"}
"""Where transformers.js looks for the graph, by its name for the type of the weights."""


def suits_web(manifest: ArtifactManifest, config: Mapping[str, Any] | None) -> bool:
    """Return whether transformers.js can prepare the model's inputs.

    ``config`` is that of the folder's weights for ``from_pretrained``, if it has some. Both libraries then share the
    settings, so these must mean the same to both.
    """
    if isinstance(manifest.model, TextClassifierSpec):
        return TOKENIZER in manifest.files
    if not isinstance(manifest.model, ImageSpec):
        return False
    if config is None:
        return True
    return "pretrained_cfg" not in config and processor_settings(manifest) == plain_settings(manifest)


def web_graph(folder: Path, *, eight_bits: bool) -> Path:
    """Return the path for the graph."""
    return folder / _WEB_GRAPHS[_weight_type(eight_bits=eight_bits)]


def _weight_type(*, eight_bits: bool) -> str:
    return "q8" if eight_bits else "fp32"


def write_web_settings(folder: Path, manifest: ArtifactManifest, *, eight_bits: bool) -> list[Path]:
    """Write or extend the configuration and the settings for images, after all other files. Return the paths."""
    spec = manifest.model
    if (folder / CONFIG).exists():
        config = json.loads((folder / CONFIG).read_bytes())
    else:
        # transformers.js uses the type only to name the graph's inputs, so it need not be the true architecture.
        model_type = "bert" if isinstance(spec, TextClassifierSpec) else "vit"
        config = {"model_type": model_type, **class_settings(spec.classes)}
    config["transformers.js_config"] = {"dtype": _weight_type(eight_bits=eight_bits)}
    paths = [write_json(folder / CONFIG, config)]
    if isinstance(spec, ImageSpec):
        paths.append(write_json(folder / PROCESSOR, plain_settings(manifest)))
    return paths


def web_usage(manifest: ArtifactManifest) -> str:
    """Return the README's section with a page that predicts."""
    if isinstance(manifest.model, TextClassifierSpec):
        task = "text-classification"
        field = '<input placeholder="Type a text, and press Enter" disabled>'
        example_code = "    const example = input.value;"
    else:
        task = "image-classification"
        field = '<input type="file" accept="image/*" disabled>'
        example_code = _photo_code(input_of(manifest))
    return f"""## In a web page

Save this page as `index.html` in this folder, run `{_SERVE}` there, and open the address
that it prints. The page loads transformers.js from a CDN, and predicts in the browser. After another export into this
folder, reload it. If that export has another kind of model, save the page again.

```html
<!doctype html>
<meta charset="utf-8">
{field} <output>Loading the library transformers.js from the internet…</output>
<script type="module">
  const library = "{LIBRARY}";
  const [input, output] = document.querySelectorAll("input, output");
  function fail(advice, error) {{
    output.textContent = error ? `${{advice}} (${{error.message}})` : advice;
    throw error ?? new Error(advice);
  }}

  if (location.protocol === "file:") {{
    fail("A page that is opened as a file cannot load the model. Run {_SERVE} in its folder.");
  }}
  const transformers = await import(library).catch((error) =>
    fail("The library transformers.js did not load. Check your internet connection, and reload.", error),
  );
  transformers.env.allowLocalModels = true;
  transformers.env.allowRemoteModels = false;
  // Ask the server whether a cached file is still current. An unchanged model is not downloaded again.
  transformers.env.useBrowserCache = false;
  transformers.env.fetch = (url, options) => fetch(url, {{ cache: "no-cache", ...options }});
  output.textContent = "Loading the model…";
  const classify = await transformers.pipeline("{task}", "./").catch((error) =>
    fail("The model did not load. Keep this page in the exported folder with all its files, and stay online.", error),
  );

  async function answer() {{
{example_code}
    const [best] = await classify(example);
    return `${{best.label}} (${{Math.round(100 * best.score)}} %)`;
  }}
  input.onchange = async () => {{
    output.textContent = "…";
    output.textContent = await answer().catch((error) => `No answer: ${{error.message}}`);
  }};
  input.disabled = false;
  output.textContent = "Ready.";
</script>
```"""


def _photo_code(expected: ModelInput) -> str:
    """Return the lines that resize the chosen photo. The library would skip most pixels of a large one."""
    resizing = expected.resizing
    if resizing.shortest_edge is None:
        height, width = resizing.whole or (expected.image.height, expected.image.width)
        canvas = f"const canvas = new OffscreenCanvas({width}, {height});"
    else:
        canvas = f"""const scale = {resizing.shortest_edge} / Math.min(photo.width, photo.height);
    const canvas = new OffscreenCanvas(Math.round(scale * photo.width), Math.round(scale * photo.height));"""
    to_grey = ".grayscale()" if expected.image.channels == 1 else ""
    return f"""    const photo = await createImageBitmap(input.files[0]);
    {canvas}
    const context = canvas.getContext("2d");
    context.fillStyle = "white";
    context.fillRect(0, 0, canvas.width, canvas.height);
    context.imageSmoothingQuality = "high";
    context.drawImage(photo, 0, 0, canvas.width, canvas.height);
    const example = transformers.RawImage.fromCanvas(canvas){to_grey};"""
