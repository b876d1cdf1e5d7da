"""The fuzz targets: parsers of external input, with checks that must hold for any input, and valid seeds.

A target may raise only ``FedbusError``, which means that it rejected the input.
"""

from __future__ import annotations

import dataclasses
import functools
import io
import math
import tempfile
import warnings
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from fedbus.agents.core.client_protocol.frames import (
    encode_chunk,
    parse_chunk,
    parse_client_message,
    parse_server_message,
)
from fedbus.agents.core.client_protocol.messages import MAX_CHUNK_BYTES, UploadCommit
from fedbus.agents.core.client_protocol.upload_rules import Progression
from fedbus.agents.core.labels.label_file import match_raw_labels
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.simulated import SimulatedLabeller
from fedbus.agents.core.labels.sources import RecordedLabels
from fedbus.agents.core.learning.encodings import encode_update, encoded_size, update_norm
from fedbus.agents.core.learning.limits import LARGEST_VALUE
from fedbus.agents.core.rounds.update_checks import Expected, check_metrics, check_size, check_values
from fedbus.agents.gateway.transport.byte_ranges import UnsatisfiableRangeError, parse_range
from fedbus.agents.labeller.label_file import read_label_file, read_raw_labels
from fedbus.agents.labeller.prompt import MalformedReply, Prompt
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.logs import escaped
from fedbus.bus.recording.files import load_recording
from fedbus.bus.schemas.envelope import new_event, parse_event
from fedbus.bus.schemas.subjects import event_subject, valid_token
from fedbus.data.class_name_files import read_class_names
from fedbus.data.dataset import load_dataset
from fedbus.data.formats.fixed.finding import find_format
from fedbus.data.formats.mnist import read_idx
from fedbus.data.formats.table_files import read_table
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.decoding import open_upright, read_image
from fedbus.data.images.json_files import import_sources
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_rows import vectors_of
from fedbus.data.splits import Splitter
from fedbus.data.tables.table import Table
from fedbus.data.user_dataset import decode_examples, encode_examples
from fedbus.replays.replay import replay_run
from tests.fuzz import seeds
from tests.support.builders import ANY_REF, config
from tests.support.decoding import decode_update
from tests.support.file_pairs import ROWS, FilePair, readings_of

CLASSES = ("sneaker", "ankle boot, boot", "bag", "tabby, tabby cat", "tiger cat")
_LINE_FORMATS = ("plain.csv", "german.csv", "blanks.txt", "headless.csv", "weka.arff", "lines.jsonl")
ENCODINGS = ("float32", "float16", "int8", "topk:0.25", "topk:1", "topk:0.000000001")


@dataclass(frozen=True)
class Target:
    """A fuzzed parser.

    ``check`` parses any bytes and checks the result. ``seeds`` returns valid inputs. ``share`` is the target's relative
    part of all inputs.
    """

    name: str
    check: Callable[[bytes], None]
    seeds: Callable[[], list[bytes]]
    share: float = 1.0


def refused(target: Target, data: bytes) -> bool:
    """Return whether the target rejects the input with a typed error. Any other exception is raised."""
    try:
        # Parsers must not cause warnings either, because they end an agent that runs with -W error.
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            target.check(data)
    except FedbusError:
        return True
    return False


def _event(data: bytes) -> None:
    event = parse_event(data)
    subject = event_subject(event.data)
    answer = new_event(event.data, source="fuzz", cause=event)
    try:
        assert subject.split(".")[:4] == ["ev", event.data.run, *event.data.TYPE.split(".")]
        assert all(map(valid_token, subject.split(".")))
        assert parse_event(event.to_json()) == event
        assert parse_event(answer.to_json()) == answer
    except FedbusError as error:
        raise AssertionError(f"an accepted event is rejected after a round trip: {error}") from error


def _client_message(data: bytes) -> None:
    message = parse_client_message(_text(data))
    again = parse_client_message(message.model_dump_json())
    assert again == message


def _server_message(data: bytes) -> None:
    message = parse_server_message(_text(data))
    again = parse_server_message(message.model_dump_json())
    assert again == message


def _chunk(data: bytes) -> None:
    upload, offset, content = parse_chunk(data)
    assert 0 < len(content) <= MAX_CHUNK_BYTES
    assert encode_chunk(upload, offset, content) == data
    progress = Progression(size=5 * MAX_CHUNK_BYTES, offset=offset if upload % 2 else 7)
    progress.check(offset, len(content))
    assert offset + len(content) <= progress.size


def _update(data: bytes) -> None:
    """Decode an update. Byte 0 selects the encoding and whether the length is corrected, bytes 1 and 2 are the size."""
    if len(data) < 3:
        return
    encoding, fits, size = ENCODINGS[data[0] % len(ENCODINGS)], data[0] >= 128, int.from_bytes(data[1:3], "little")
    content = data[3:]
    if fits:
        wanted = encoded_size(encoding, size)
        content = content[:wanted].ljust(wanted, b"\0")
    run = config().model_copy(update={"max_update_norm": 1e6})
    run = run.model_copy(update={"training": run.training.model_copy(update={"encoding": encoding})})
    expected = Expected(run, size, ANY_REF.sha256, len(CLASSES), (0, 1, None))
    check_size(len(content), expected, 1 << 20)
    delta = decode_update(content, encoding, size)
    assert delta.shape == (size,)
    assert delta.dtype == np.float32
    assert np.isfinite(delta).all()
    norm = update_norm(content, encoding, size)
    assert math.isclose(norm, float(np.linalg.norm(delta.astype(np.float64))), rel_tol=1e-9, abs_tol=1e-30)
    assert len(encode_update(delta, "float32")) == 4 * size
    check_values(content, expected)
    assert norm <= 1e6
    check_values(content, dataclasses.replace(expected, largest_value=LARGEST_VALUE))
    assert np.abs(delta).max(initial=0) <= LARGEST_VALUE


def _encoding(data: bytes) -> None:
    assert 0 < encoded_size(_text(data), 1000) <= 8000


def _metrics(data: bytes) -> None:
    message = parse_client_message(_text(data))
    if isinstance(message, UploadCommit):
        labels = (0, 1, None)
        check_metrics(message.metrics, Expected(config(), 4, ANY_REF.sha256, len(CLASSES), labels))
        assert message.metrics.examples == 2


def _recording(data: bytes) -> None:
    recording = load_recording(_file("recording.jsonl", data))
    assert all(stored.event.data.run == recording.run for stored in recording.events)
    replay_run(recording.events, recording.objects)


def _recording_gz(data: bytes) -> None:
    load_recording(_file("recording.jsonl.gz", data))


def _artifact_manifest(data: bytes) -> None:
    _file("manifest.json", data)
    manifest = load_manifest(_folder(), verify=False)
    assert sum(tensor.count for tensor in manifest.trainable) == manifest.trainable_count
    assert all(file.ref.sha256 == file.sha256 for file in manifest.files.values())
    assert all((_folder() / file.path).resolve().is_relative_to(_folder()) for file in manifest.files.values())
    load_manifest(_folder())


def _dataset(data: bytes) -> None:
    _file("manifest.json", data)
    dataset = load_dataset(_folder(), verify=False)
    assert dataset.labels.shape == (len(dataset),)
    assert dataset.labels.max(initial=-1) < len(dataset.classes)
    load_dataset(_folder())


def _shard(data: bytes) -> None:
    images, labels = decode_examples(data)
    assert images.dtype == np.uint8
    assert images.ndim == 4
    again, _ = decode_examples(encode_examples(images, labels))
    assert np.array_equal(again, images)


def _picture(data: bytes) -> None:
    image = ImageFormat(size=12, channels=3 if len(data) % 2 else 1)
    pixels = read_image(io.BytesIO(data), image, Resizing(shortest_edge=13 if len(data) % 3 else None))
    assert pixels.shape == (12, 12, image.channels)
    assert open_upright(io.BytesIO(data))[0].mode == "RGB"


def _match(data: bytes) -> None:
    verdict = _matcher().match(_text(data))
    indices = [verdict.index] if hasattr(verdict, "index") else list(verdict.candidates)
    assert all(0 <= index < len(CLASSES) for index in indices)


@functools.cache
def _matcher() -> LabelMatcher:
    return LabelMatcher(CLASSES)


def _reply(data: bytes) -> None:
    try:
        answers = Prompt(CLASSES).read(_text(data), 2)
    except MalformedReply:
        # The labeller catches this exception itself and asks again.
        return
    assert [type(answer) for answer in answers] == [str, str]


def _answers(data: bytes) -> None:
    answers = read_raw_labels(_file("answers.json", data))
    file = match_raw_labels(answers, CLASSES, threshold=88)
    assert len(file.matched) + len(file.set_aside) == len(answers)


def _classes(data: bytes) -> None:
    names = read_class_names(_file("classes.txt", data))
    assert len(names) >= 2
    LabelMatcher(names).match("sneaker")


def _label_file(data: bytes) -> None:
    file = read_label_file(_file("labels.json", data))
    for id_ in list(file.set_aside)[:2]:
        file.settle(id_, "bag")


def _recorded_labels(data: bytes) -> None:
    images = np.zeros((2, 4, 4, 1), np.uint8)
    labels = RecordedLabels(data, "recorded.json").label("u1", images, LabelMatcher(CLASSES))
    assert len(labels.labels) == 2


def _truth(data: bytes) -> None:
    labels = SimulatedLabeller(data, classes=len(CLASSES), error_rate=0.5, seed=1).label("u1")
    assert all(label is None or 0 <= label < len(CLASSES) for label in labels.labels)


def _idx(data: bytes) -> None:
    array = read_idx(_file("images.gz" if data[:1] == b"\x1f" else "images", data), rank=3)
    assert array.ndim == 3


def _csv(data: bytes) -> None:
    _rows(read_table(_file("table.csv", data)))


def _added_row(data: bytes) -> None:
    """Add a line to the file of a site with a budget. Byte 0 selects the format, and byte 1 the position."""
    if len(data) < 2:
        return
    name = _LINE_FORMATS[data[0] % len(_LINE_FORMATS)]
    pair, lines = _pair_of(name)
    position = data[1] % (ROWS + 1)
    above = len(lines) - ROWS + position
    line = data[2:].replace(b"\n", b"").replace(b"\r", b"")
    pair.path.write_bytes(b"\n".join([*lines[:above], line, *lines[above:]]))
    try:
        pair.assert_others_unchanged(position)
    except FedbusError as error:
        raise AssertionError(f"one row makes the site refuse its file: {error}") from error


@functools.cache
def _pair_of(name: str) -> tuple[FilePair, list[bytes]]:
    pair = FilePair(_folder() / f"site of {name}", name)
    return pair, pair.path.read_bytes().splitlines()


def _first_format(data: bytes) -> None:
    """Fix the format of any text, and read its columns as each type."""
    _, table = find_format(_file("first.json" if data[:1] in b"[{" else "first.csv", data), without=())
    readings_of(table)


def _npz(data: bytes) -> None:
    _rows(read_table(_file("table.npz", data)))


def _rows(table: Table) -> None:
    (examples,) = vectors_of(table, SourceOptions(), Splitter(), note=str)
    assert len(examples.values) == len(examples) > 0
    assert np.isfinite(examples.values).all()


def _exchange(data: bytes) -> None:
    for source in import_sources(None, _file("images.json", data))[:4]:
        read_image(source.open(), ImageFormat(size=8, channels=1), Resizing())


def _range(data: bytes) -> None:
    try:
        part = parse_range(_text(data), 1000)
    except UnsatisfiableRangeError:
        return
    assert part is None or 0 <= part[0] < part[1] <= 1000


def _log_line(data: bytes) -> None:
    text = escaped(_text(data))
    assert not any(ord(char) < 0x20 or 0x7F <= ord(char) < 0xA0 or char in "\u2028\u2029" for char in text)


def _text(data: bytes) -> str:
    return data.decode("utf-8", "replace")


@functools.cache
def _temporary() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(prefix="fedbus-fuzz-")


def _folder() -> Path:
    return Path(_temporary().name).resolve()


def _file(name: str, data: bytes) -> Path:
    path = _folder() / name
    path.write_bytes(data)
    return path


TARGETS = {
    target.name: target
    for target in (
        Target("event", _event, seeds.events, 3.0),
        Target("client-message", _client_message, seeds.client_messages, 3.0),
        Target("server-message", _server_message, seeds.server_messages),
        Target("chunk", _chunk, seeds.chunks),
        Target("update", _update, seeds.updates),
        Target("encoding", _encoding, seeds.encodings),
        Target("metrics", _metrics, seeds.client_messages),
        Target("recording", _recording, seeds.recordings, 0.3),
        Target("recording-gz", _recording_gz, seeds.recordings_gz, 0.3),
        Target("artifact-manifest", _artifact_manifest, seeds.artifact_manifests, 0.3),
        Target("dataset", _dataset, seeds.datasets, 0.3),
        Target("shard", _shard, seeds.shards),
        Target("picture", _picture, seeds.pictures, 0.5),
        Target("match", _match, seeds.answers),
        Target("reply", _reply, seeds.replies),
        Target("answers", _answers, seeds.answer_files, 0.3),
        Target("classes", _classes, seeds.class_files, 0.3),
        Target("label-file", _label_file, seeds.label_files, 0.3),
        Target("recorded-labels", _recorded_labels, seeds.recorded_labels, 0.1),
        Target("truth", _truth, seeds.truths, 0.1),
        Target("idx", _idx, seeds.idx_files, 0.3),
        Target("csv", _csv, seeds.csv_files, 0.3),
        Target("added-row", _added_row, seeds.added_rows, 0.3),
        Target("first-format", _first_format, seeds.first_files, 0.3),
        Target("npz", _npz, seeds.npz_files, 0.3),
        Target("exchange", _exchange, seeds.exchange_files, 0.1),
        Target("range", _range, seeds.ranges),
        Target("log-line", _log_line, seeds.answers),
    )
}
