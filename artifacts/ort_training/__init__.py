"""Build and run the files of the engine ``ort-training``, which uses onnxruntime's training build.

The engine ``step`` is always preferred, so this one gets no new features. ``engine`` runs its files with the training
build, and ``converted`` without it. Only ``building`` needs torch, and the other modules do not import it.
"""
