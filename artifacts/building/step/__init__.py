"""Export a training step of a torch model as an ONNX graph: forward pass, loss, gradient and parameter update.

The graph has only standard ONNX operators, so it needs no training API of onnxruntime. ``model_parts`` splits off the
frozen layers at the beginning, ``trace`` turns the step into torch's operators, and ``files`` writes them as ONNX.
``parity_check`` compares the result with torch.

Many functions here run under torch's tracer. The order of their tensor operations is the order of the graph's nodes, so
changing it changes the bytes and the digests of all built files.
"""
