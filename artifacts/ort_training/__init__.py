"""Build and run the files of the engine ``ort-training``, which uses onnxruntime's training build.

The engine ``step`` is always preferred, so this one gets no new features. Open ``engine`` first, which runs the files
with the training build, in a separate ``process``. ``converted`` runs them without it. Only ``building`` needs torch,
and the other modules do not import it.

The *eval model* has the forward pass and the loss, and the *training model* adds the gradient, which the training build
derives itself. The *checkpoint* has the parameters. The *optimizer model* is the graph that updates them, and contains
the learning rate as a constant.
"""
