"""Training artifacts: the ONNX graphs, initial parameters and manifest from which clients train a model.

The modules in this folder describe and read artifacts. Open ``manifest.py`` first. No module connects to a broker.

- Other manifests: ``code_manifest.py`` and ``fit_manifest.py``, for runs without graphs.
- Inputs and outputs: ``model_specs.py``, ``model_input.py``, ``graph_names.py`` and ``regression_targets.py``.
- Settings of a build: ``options.py`` and ``train_mode.py``.
- Weights: ``weights.py``, ``lora_weights.py``, ``tensor_files.py`` and ``quantize.py``.

``engines`` runs and trains the models, and ``exported`` writes a trained model for other programs. ``sources`` and
``building`` need torch: they load a model and build artifacts from it. ``torch_engine`` runs the graphs with torch.
``encoders`` writes transformers in their fast forms, and ``siglip`` builds from a SigLIP with it, without torch.
``ort_training`` builds and runs the files for onnxruntime's training build. The shipped artifacts are in ``default/``.

The modules share these terms:

- A *build* turns a torch model into artifacts. onnxruntime's *training build* is its package with a training API.
- A *role*, such as ``predict`` or ``weights``, is the key of a file in the manifest.
- The *prefix*, or frozen *backbone*, is the layers before the first trained one. It runs once for each example, and its
  results are the *features*. The other layers are the trained part, or *suffix*.
- The *body* is a model without its head.
- A tensor's *plain name* lacks the parts that wrapper modules add.
- The *mode*, such as ``head`` or ``lora:8``, selects the trained parameters. They are kept in one flat float32 vector.
"""
