"""Store a teacher as a safetensors object. A site in a browser lacks that package, and splits the object itself."""

from __future__ import annotations

from safetensors.numpy import load, save

from fedbus.agents.core.labels.caption_teacher import (
    NO_TEACHER,
    CaptionTeacher,
    InvalidTeacherError,
    check_teacher_size,
)
from fedbus.data.user_dataset import TENSOR_ERRORS


def read_teacher(data: bytes) -> CaptionTeacher:
    """Return the teacher that ``teacher_bytes`` has written. Raise as ``CaptionTeacher.of_tensors`` does."""
    check_teacher_size(len(data))
    try:
        tensors = load(data)
    except TENSOR_ERRORS:
        raise InvalidTeacherError(NO_TEACHER) from None
    return CaptionTeacher.of_tensors(tensors)


def teacher_bytes(teacher: CaptionTeacher) -> bytes:
    """Return the object with the teacher's tensors."""
    data: bytes = save(teacher.tensors())
    return data
