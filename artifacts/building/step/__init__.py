"""Export a training step of a torch model as an ONNX graph: forward pass, loss, gradient and parameter update.

The graph has only standard ONNX operators, so it needs no training API of onnxruntime. ``files`` splits off the frozen
layers at the beginning (``split``), traces the step into operators (``trace``), and writes them as ONNX.
``parity_check`` compares the result with torch.
"""
