"""Count the layers of a torch model that train differently after its export, so that the build can report them.

A build exports the model's training step to ONNX. It turns dropout off, and the running statistics of a batch norm

stay fixed unless they are trained.
"""

from __future__ import annotations

import torch


def count_fixed_norms(model: torch.nn.Module) -> int:
    """Return the number of batch norms with running statistics. The caller subtracts those that are trained."""
    norms = [module for module in model.modules() if isinstance(module, torch.nn.modules.batchnorm._BatchNorm)]
    return sum(norm.running_mean is not None for norm in norms)


def count_dropouts(model: torch.nn.Module) -> int:
    """Return the number of dropout layers with a probability above zero. The build turns them off."""
    count = 0
    for module in model.modules():
        if isinstance(module, torch.nn.modules.dropout._DropoutNd) and module.p > 0:
            count += 1
        elif isinstance(module, torch.nn.RNNBase) and module.dropout > 0:
            # It has a dropout between every two of its layers.
            count += module.num_layers - 1
    return count
