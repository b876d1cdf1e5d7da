"""Write test vectors for the code that exists in Python and in TypeScript: ``python -m tests.vectors.make_vectors``."""

from __future__ import annotations

import base64
import hashlib
import json
import zlib
from functools import cache
from itertools import pairwise
from pathlib import Path

import numpy as np
import onnx
from numpy.typing import NDArray

from fedbus.agents.client.device_speed import MATRIX_SIZE
from fedbus.agents.core.client_protocol.frames import encode_chunk, encode_whole
from fedbus.agents.core.client_protocol.messages import (
    Assignment,
    ErrorMessage,
    Hello,
    Leave,
    Ping,
    Pong,
    ProgressMessage,
    Ready,
    TaskFailed,
    TaskRevoked,
    UploadAccepted,
    UploadBegin,
    UploadCommit,
    UploadOffset,
    UploadRejected,
    Welcome,
    WholeUpdate,
)
from fedbus.agents.core.learning.augment import augment, default_augmentation
from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import AugmentationSpec
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.graph_names import LEARNING_RATE_INITIALIZER
from fedbus.artifacts.ort_training.building.optimizer_graph import build_optimizer
from fedbus.artifacts.ort_training.learning_rate import with_learning_rate
from fedbus.artifacts.pixels import pixel_table
from fedbus.bus.schemas.values import Frozen, Ref
from tests.vectors.class_sums import class_sum_cases
from tests.vectors.comparisons import comparison_cases
from tests.vectors.fits import coefficient_cases
from tests.vectors.local_steps import local_step_cases
from tests.vectors.model_choices import choice_cases
from tests.vectors.page_rules import page_rule_cases
from tests.vectors.protection import protection_cases
from tests.vectors.run_views import view_cases
from tests.vectors.table_rows import table_cases
from tests.vectors.tasks import task_cases
from tests.vectors.token_ids import token_cases
from tests.vectors.user_results import user_result_cases

FOLDER = Path(__file__).parent
REF = Ref(name="sha256-" + "a" * 64, size=12, sha256="a" * 64)
LEASE = "run-1.3.user-007.1"


def main() -> None:
    """Write all files."""
    for name, cases in all_vectors().items():
        (FOLDER / f"{name}.json").write_text(_text(name, cases), encoding="utf-8")


def _text(name: str, cases: object) -> str:
    # The files with runs are large, so they are written without whitespace.
    compact = json.dumps(cases, separators=(",", ":"))
    return (compact if name in ("run_views", "model_choices", "user_results") else json.dumps(cases, indent=1)) + "\n"


@cache
def all_vectors() -> dict[str, object]:
    """Return the content of each file, computed by the current Python code."""
    return {
        "augment": augment_cases(),
        "repeated_copies": repeated_copies_cases(),
        "class_sums": class_sum_cases(),
        "pixels": pixel_cases(),
        "encodings": encoding_cases(),
        "learning_rates": learning_rate_cases(),
        "protocol": protocol_samples(),
        "protection": protection_cases(),
        "speed": {"products": base64.b64encode(products_model()).decode()},
        "page_rules": page_rule_cases(),
        "coefficients": coefficient_cases(),
        "model_choices": choice_cases(),
        "run_views": view_cases(),
        "comparisons": comparison_cases(),
        "tasks": task_cases(),
        "local_steps": local_step_cases(),
        "tables": table_cases(),
        "tokens": token_cases(),
        "user_results": user_result_cases(),
    }


def products_model() -> bytes:
    """Return the model with which clients measure their speed: ``y = x·w·w·w·w``, float32 [256, 256] each."""
    names = ["x", "1", "2", "3", "y"]
    nodes = [onnx.helper.make_node("MatMul", [source, "w"], [result]) for source, result in pairwise(names)]
    x, w, y = (
        onnx.helper.make_tensor_value_info(name, onnx.TensorProto.FLOAT, (MATRIX_SIZE, MATRIX_SIZE)) for name in "xwy"
    )
    graph = onnx.helper.make_graph(nodes, "g", [x, w], [y])
    opset = onnx.helper.make_opsetid("", 13)
    return onnx.helper.make_model(graph, opset_imports=[opset], ir_version=8).SerializeToString()


def augment_cases() -> list[dict[str, object]]:
    """Return augmentations of small images with several seeds, shapes and settings.

    The expected batch is included as bytes if it is small, and always as a digest.
    """
    default = default_augmentation()
    steep = AugmentationSpec(
        flip=False,
        shift=9,
        cos=(65536, 46341, 0, -65536),
        sin=(0, 46341, 65536, 0),
        inverse_scale=(20000, 65536, 300000),
        brightness=255,
        contrast=255,
    )
    still = AugmentationSpec(
        flip=False, shift=0, cos=(65536,), sin=(0,), inverse_scale=(65536,), brightness=0, contrast=0
    )
    cases = [
        ("default, grey 28x28", (4, 28, 28, 1), [0, 3], 6, 0, default),
        ("default, largest seed", (2, 8, 8, 1), [1], 3, 2**32 - 1, default),
        ("default, colour, odd and oblong", (3, 7, 10, 3), [2, 0], 4, 123_456_789, default),
        ("steep rotations and zooms", (2, 9, 5, 3), [0, 1], 8, 77, steep),
        ("nothing changes", (1, 6, 6, 1), [0], 2, 5, still),
        ("no copies", (2, 4, 4, 1), [1], 0, 9, default),
        ("one pixel", (1, 1, 1, 3), [0], 2, 1, default),
        ("high image number and most copies", (1000, 2, 3, 1), [999], 63, 42, default),
        ("largest side", (1, 1024, 3, 1), [0], 2, 31_337, steep),
        ("default, grey spectrogram", (2, 64, 128, 1), [0, 1], 6, 2_026, default),
    ]
    return [_augment_case(*case) for case in cases]


def _augment_case(
    name: str, shape: tuple[int, int, int, int], indices: list[int], copies: int, seed: int, spec: AugmentationSpec
) -> dict[str, object]:
    images = pattern(shape)
    batches = augment(images, np.array(indices, np.int64), copies=copies, seed=seed, spec=spec)
    small = batches.nbytes <= 8192
    return {
        "name": name,
        "shape": shape,
        "indices": indices,
        "copies": copies,
        "seed": seed,
        "spec": spec.model_dump(mode="json"),
        "sha256": hashlib.sha256(batches.tobytes()).hexdigest(),
        "batches": base64.b64encode(batches.tobytes()).decode() if small else None,
    }


def repeated_copies_cases() -> list[dict[str, object]]:
    """Return the training batches of tasks with the seed 0, in which the copies of an image follow from its pixels."""
    spec = default_augmentation()
    shapes = {"grey": (3, 28, 28, 1), "colour": (2, 9, 5, 3)}
    return [
        {
            "name": f"{name}, image {at}",
            "shape": shape,
            "index": at,
            "copies": 6,
            "spec": spec.model_dump(mode="json"),
            "checksum": zlib.crc32(images[at].tobytes()),
            "sha256": hashlib.sha256(_repeated_copies(images, at, 6, spec).tobytes()).hexdigest(),
        }
        for name, shape in shapes.items()
        for images in [pattern(shape)]
        for at in range(shape[0])
    ]


def _repeated_copies(images: NDArray[np.uint8], at: int, copies: int, spec: AugmentationSpec) -> NDArray[np.uint8]:
    return augment(images[at : at + 1], np.array([0]), copies=copies, seed=zlib.crc32(images[at].tobytes()), spec=spec)


def pattern(shape: tuple[int, int, int, int]) -> NDArray[np.uint8]:
    """Return images that both languages can generate: byte k is (k * k + 31 * k) // 7 mod 256."""
    index = np.arange(int(np.prod(shape)), dtype=np.int64)
    return ((index * index + 31 * index) // 7 % 256).astype(np.uint8).reshape(shape)


def pixel_cases() -> list[dict[str, object]]:
    """Return tables of normalised pixels, as the bytes of little-endian float32."""
    statistics = [([0.5], [0.5]), ([0.485, 0.456, 0.406], [0.229, 0.224, 0.225]), ([0.2860], [0.3530])]
    return [
        {"mean": mean, "std": std, "table": base64.b64encode(pixel_table(mean, std).astype("<f4").tobytes()).decode()}
        for mean, std in statistics
    ]


def learning_rate_cases() -> list[dict[str, object]]:
    """Return optimizer models before and after a change of the learning rate. One rate lies between two float32."""
    models = {
        "sgd": build_optimizer("sgd", learning_rate=0.03),
        "sgd, decay and clipping": build_optimizer("sgd", learning_rate=1.0, weight_decay=0.1, clip_norm=0.5),
        "adamw": build_optimizer("adamw", learning_rate=1e-3, weight_decay=0.01),
    }
    return [
        {
            "name": f"{name} at {rate}",
            "initializer": LEARNING_RATE_INITIALIZER,
            "rate": rate,
            "model": base64.b64encode(model).decode(),
            "changed": base64.b64encode(with_learning_rate(model, LEARNING_RATE_INITIALIZER, rate)).decode(),
        }
        for name, model in models.items()
        for rate in (0.03, 0.03 * 0.75**3, 1 + 2**-24, 1e-45, 100.0)
    ]


def encoding_cases() -> list[dict[str, object]]:
    """Return updates in every encoding, with ties, zeros, both signs and subnormal float16 values."""
    generator = np.random.default_rng(7)
    wide = (generator.standard_normal(1100) * 10.0 ** generator.integers(-9, 3, 1100)).astype(np.float32)
    ties = np.array([0.0, -0.0, 1.0, -1.0, 1.0, 0.5, 127.0, -63.5, 2.5, 3.5, 65504.0], np.float32)
    halves = np.array([2**-24, 2**-25, 1.5 * 2**-25, -(2**-14), 1 + 2**-11, 1 + 3 * 2**-11, 2047.5, 4095.0], np.float32)
    zeros = np.zeros(3, np.float32)
    deltas = {"wide": wide, "ties": ties, "halves": halves, "zeros": zeros}
    return [
        {
            "name": f"{name}, {encoding}",
            "encoding": encoding,
            "delta": base64.b64encode(delta.astype("<f4").tobytes()).decode(),
            "bytes": base64.b64encode(encode_update(delta, encoding)).decode(),
        }
        for name, delta in deltas.items()
        for encoding in ("float32", "float16", "int8", "topk:0.1", "topk:1", "topk:0.4/3")
    ]


def protocol_samples() -> dict[str, object]:
    """Return one message of each type in both directions, a task spec, and both types of binary frames."""
    task = TaskAssigned(run="run-1", round=3, user="user-007", shard=REF, labels=(0, None, 9), spec=REF, seed=2**32 - 1)
    metrics = UpdateMetrics(
        predictions=(0, 1, 2),
        examples=2,
        mismatched_images=1,
        trained_images=7,
        loss_first=2.5,
        loss_last=2.25,
        losses=(2.5, None, 2.25),
        fetch_s=0.25,
        predict_s=0.5,
        train_s=1.5,
        platform="browser",
    )
    spec = TaskSpec(
        run="run-1",
        round=3,
        artifacts=REF,
        base_model=REF,
        learning_rate=0.03,
        epochs=1,
        augmentations=6,
        augmentation=default_augmentation(),
        encoding="float32",
    )
    server: list[Frozen] = [
        Welcome(heartbeat_s=5.0, lease_s=30.0, resumed=(LEASE,)),
        Assignment(lease=LEASE, task=task),
        UploadOffset(upload=1, offset=524_288),
        UploadAccepted(lease=LEASE, upload=1),
        UploadRejected(lease=LEASE, upload=1, code="nonfinite", reason="the update has a NaN"),
        TaskRevoked(lease=LEASE, reason="the round is over"),
        Pong(),
        ErrorMessage(code="bad_message", message="type: unknown"),
    ]
    client: list[Frozen] = [
        Hello(protocol=PROTOCOL_VERSION, token="secret", client="tab-1", engine="engine", resume=(LEASE,), speed=24.5),
        Ready(),
        ProgressMessage(lease=LEASE, phase="train", images_seen=20, mismatched_images=6, trained_images=14, loss=1.25),
        UploadBegin(lease=LEASE, upload=1, size=12, sha256="a" * 64),
        UploadCommit(lease=LEASE, upload=1, metrics=metrics),
        TaskFailed(lease=LEASE, reason="the client paused"),
        Leave(),
        Ping(),
    ]
    data = base64.b64encode(b"bytes").decode()
    chunk = {"upload": 2**32 - 2, "offset": 2**40 + 5, "data": data}
    frame = base64.b64encode(encode_chunk(2**32 - 2, 2**40 + 5, b"bytes")).decode()
    update = WholeUpdate(lease="run-1.3.user-007.1", upload=4, sha256=REF.sha256, metrics=metrics)
    whole = base64.b64encode(encode_whole(update, b"bytes")).decode()
    return {
        "server": [message.model_dump(mode="json") for message in server],
        "client": [message.model_dump(mode="json") for message in client],
        "spec": spec.model_dump(mode="json"),
        "chunk": {**chunk, "frame": frame},
        "whole": {"update": update.model_dump(mode="json"), "data": data, "frame": whole},
    }


if __name__ == "__main__":
    main()
