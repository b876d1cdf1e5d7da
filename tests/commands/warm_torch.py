"""Import what commands need to build artifacts and to label photos. A fork server does this once for all its forks."""

from torch.onnx._internal.exporter._registration import ONNXRegistry
from transformers import ViTForImageClassification  # noqa: F401

import fedbus.artifacts.building.build
import fedbus.artifacts.sources.image_classifier  # noqa: F401
import tests.quiet_torch  # noqa: F401
from fedbus.artifacts.building.step.files import OPSET

ONNXRegistry.from_torchlib(opset_version=OPSET)
