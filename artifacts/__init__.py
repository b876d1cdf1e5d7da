"""Training artifacts: the ONNX graphs, initial parameters and manifest from which clients train a model.

The modules in this folder describe and read artifacts. ``engines`` runs and trains their models, and ``exported``
writes a trained model for other programs. ``sources`` and ``building`` need torch: they load a model and build
artifacts from it. ``ort_training`` builds and runs the files for onnxruntime's training build.
The shipped artifacts are in ``default/``. No module connects to a broker.
"""
