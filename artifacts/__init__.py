"""Training artifacts: the ONNX graphs, initial parameters and manifest from which clients train a model.

The modules in this folder describe and read artifacts. ``engines`` runs and trains their models, and ``exported``
writes a trained model for other programs. ``sources`` and ``building`` need torch: they load a model and build
artifacts from it. ``ort_training`` builds and runs the files for onnxruntime's training build.
The shipped artifacts are in ``default/``. No module connects to a broker.

The modules share these terms:

- An engine is a way to run artifacts. The usual one, ``step``, runs a whole training step as one ordinary ONNX graph.
- A role, such as ``predict`` or ``weights``, is the key of a file in the manifest.
- The prefix, or frozen backbone, is the layers before the first trained one. Its results are the features.
- The mode, such as ``head`` or ``lora:8``, selects the trained parameters. They are kept in one flat float32 vector.
- A user is one participant with their own examples, and a task is one user's work in one round.
"""
