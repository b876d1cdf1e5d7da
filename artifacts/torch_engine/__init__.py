"""Run the ONNX graphs of the engine ``step`` with torch, on a CPU or a GPU. Only simulations use this package.

``torch.func.vmap`` maps the whole training step over the users. The gradient of the prediction would not do: the
model's own loss, its optimizer and the training mode of its batch norms exist only in the step.

Open ``engine.py`` first. ``graph.py`` runs one graph with the functions of ``operators.py``. One *call* of a graph
computes as many examples, or the steps of as many users, as the budget of memory in ``device.py`` allows.
"""
