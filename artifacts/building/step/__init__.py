"""Export a training step of a torch model as an ONNX graph: forward pass, loss, gradient and parameter update.

The graph has only standard ONNX operators, so it needs no training API of onnxruntime. Open ``trace`` first.
``model_parts`` splits off the frozen layers at the beginning, ``trace`` turns the step into torch's operators, and
``files`` writes them as ONNX. ``parity_check`` compares the result with torch. ``decompositions`` and ``loops`` supply
the gradients that ONNX lacks, and ``rewriting``, ``positions`` and ``reshapes`` make the graph faster.
``encoders`` recognises Vision Transformers, whose int8 layers ``fedbus.artifacts.encoders`` writes in faster forms.

In a torch graph, the *users* of a node are the nodes that read its result. `node.meta["val"]` is a tensor without data
that has the shape and type of this result. An *extent* is the size along one axis. The batch size is a symbol, so
shapes are compared as text. All other extents are numbers.

Many functions here run under torch's tracer. The order of their tensor operations is the order of the graph's nodes, so
changing it changes the bytes and the digests of all built files.
"""
