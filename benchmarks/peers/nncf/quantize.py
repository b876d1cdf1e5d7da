"""Quantise an OpenVINO model as NNCF's manual advises for transformers. Arguments: MODEL.xml PHOTOS.npy RESULT.xml."""

import sys

import numpy as np


def main(model: str, photos: str, result: str) -> None:
    """Write the model in int8, with the ranges of its activations on the photos."""
    # Without this package, neither library reports its use.
    sys.modules["openvino_telemetry"] = None  # type: ignore[assignment]
    import nncf
    import openvino

    calibration = nncf.Dataset(np.load(photos)[:, None])
    quantized = nncf.quantize(openvino.Core().read_model(model), calibration, model_type=nncf.ModelType.TRANSFORMER)
    openvino.save_model(quantized, result)


if __name__ == "__main__":
    main(*sys.argv[1:])
