"""Training artifacts: the ONNX graphs, initial parameters and manifest from which clients train a model.

The modules in this folder describe and read artifacts. ``engines`` runs and trains their models, and ``exported``
writes a trained model for other programs. Only ``building`` and ``sources`` need torch: they load a model and build
artifacts from it. The shipped artifacts are in ``default/``. No module connects to a broker.
"""
