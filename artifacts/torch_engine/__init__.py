"""Run the ONNX graphs of the engine ``step`` with torch, on a CPU or a GPU. Only simulations use this package.

``torch.func.vmap`` maps the whole training step over the users. The gradient of the prediction would not do: the
model's own loss, its optimizer and the training mode of its batch norms exist only in the step.
"""
