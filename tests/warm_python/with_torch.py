"""Import all of ``with_fedbus``, and what programs need to build artifacts and to label photos."""

import torch.export._trace  # noqa: F401
from torch.onnx._internal.exporter._registration import ONNXRegistry
from transformers import ViTForImageClassification  # noqa: F401

import fedbus.agents.labeller.label_images
import fedbus.artifacts.building.build
import fedbus.artifacts.sources.image_classifier  # noqa: F401
import tests.support.quiet_torch
import tests.warm_python.with_fedbus  # noqa: F401
from fedbus.artifacts.building.step.files import OPSET

ONNXRegistry.from_torchlib(opset_version=OPSET)
