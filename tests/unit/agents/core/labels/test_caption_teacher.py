"""A teacher keeps its answers as bytes, and a site refuses bytes that are not a teacher."""

import json

import numpy as np
import pytest
from safetensors.numpy import load, save

from fedbus.agents.core.labels.caption_teacher import MAX_TEACHER_BYTES, CaptionTeacher, InvalidTeacherError
from fedbus.agents.core.labels.teacher_file import read_teacher, teacher_bytes
from fedbus.bus.formats import LaterFormatError

ROWS = np.eye(4, dtype=np.float32)
TEACHER = CaptionTeacher(("leek", "Äpfel", "other"), ROWS[:2], ROWS[2:], 112.3, -16.7, min_probability=0.4)


def changed(**changes):
    tensors = load(teacher_bytes(TEACHER))
    settings = json.loads(tensors["settings"].tobytes())
    for name, value in changes.items():
        (tensors if name in tensors else settings)[name] = value
    return save(tensors | {"settings": np.frombuffer(json.dumps(settings).encode(), np.uint8)})


def test_a_teacher_gives_the_same_answers_after_reading():
    read = read_teacher(teacher_bytes(TEACHER))
    features = np.random.default_rng(0).normal(size=(20, 4))
    assert read.probabilities(features).tolist() == TEACHER.probabilities(features).tolist()
    assert (read.classes, read.min_probability, teacher_bytes(read)) == (TEACHER.classes, 0.4, teacher_bytes(TEACHER))


def test_a_teacher_needs_no_broad_caption():
    assert read_teacher(changed(broad_captions=ROWS[:0])).broad_captions.shape == (0, 4)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"captions": ROWS[:1]}, "1 captions for 3 classes"),
        ({"captions": ROWS[0]}, "not float32 matrices"),
        ({"captions": ROWS[:2].astype(np.float64)}, "not float32 matrices"),
        ({"captions": 2 * ROWS[:2]}, "length 1"),
        ({"broad_captions": np.full((1, 4), np.nan, np.float32)}, "length 1"),
        ({"broad_captions": np.eye(3, dtype=np.float32)}, "differ in width"),
        ({"classes": ["leek", "leek"]}, "named twice"),
        ({"scale": float("nan")}, "scale"),
        ({"scale": 0}, "scale"),
        ({"bias": 1e9}, "bias"),
        ({"none_logits": [[1, 1], [0, 0]]}, "ascend"),
        ({"min_probability": 1}, "min_probability"),
    ],
)
def test_impossible_values_are_refused(changes, reason):
    with pytest.raises(InvalidTeacherError, match=reason):
        read_teacher(changed(**changes))


def test_other_bytes_are_refused():
    for data in (b"", teacher_bytes(TEACHER)[:-1], save({"captions": ROWS})):
        with pytest.raises(InvalidTeacherError, match="not a safetensors object"):
            read_teacher(data)
    with pytest.raises(InvalidTeacherError, match="more than 16 MB"):
        read_teacher(bytes(MAX_TEACHER_BYTES + 1))
    with pytest.raises(LaterFormatError):
        read_teacher(changed(version=2))


def test_a_teacher_has_to_fit_the_run():
    TEACHER.check_fit(("other", "leek", "Äpfel"), 4)
    with pytest.raises(InvalidTeacherError, match="classes differ"):
        TEACHER.check_fit(("leek", "Äpfel"), 4)
    with pytest.raises(InvalidTeacherError, match="takes 4 features"):
        TEACHER.check_fit(TEACHER.classes, 768)
