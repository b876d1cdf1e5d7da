"""Find the folders that earlier offline exports to Weights & Biases have left, so that a new export can replace them.

Another run can have the same name, so each folder is returned with the config that identifies its run.
"""

from __future__ import annotations

import json
import re
import struct
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, BinaryIO

from fedbus.bus.process.installation import import_package

EXTRA = "fedbus[wandb]"
BLOCK, FILE_HEADER, FRAGMENT_HEADER = 32 * 1024, 7, 7
"""Sizes in bytes in LevelDB's log format, which wandb uses. A record is split into fragments at the end of a block."""
FULL, LAST = 1, 4
"""Types of the fragments that complete a record."""
IDENTITY_FILE = "fedbus.json"
"""File in the folder of an offline export, with the part of the config that identifies the run. W&B ignores it."""


def earlier_folders(folder: Path, run: str) -> Iterator[tuple[Path, Mapping[str, Any]]]:
    """Yield each offline folder of the W&B run with this id, with its ``IDENTITY_FILE`` or else its whole config.

    wandb names such a folder ``offline-run-YYYYMMDD_HHMMSS-ID``, and appends a number if that folder exists. Folders
    without a readable config are skipped.
    """
    name = re.compile(rf"offline-run-\d{{8}}_\d{{6}}-{re.escape(run)}(?:-\d+)?")
    for path in folder.glob("offline-run-*"):
        if name.fullmatch(path.name) and path.is_dir() and not path.is_symlink():
            try:
                config = json.loads((path / IDENTITY_FILE).read_text())
            except OSError, ValueError:
                # Earlier versions wrote no such file.
                config = _config(path / f"run-{run}.wandb")
            if isinstance(config, dict) and config:
                yield path, config


def _config(file: Path) -> dict[str, Any]:
    """Return the config in wandb's binary log of a run, or an empty dict if the log is unreadable."""
    record = import_package("wandb.proto.wandb_internal_pb2", EXTRA).Record
    damaged = import_package("google.protobuf.message", EXTRA).DecodeError
    try:
        with file.open("rb") as stream:
            for content in _records(stream):
                message = record.FromString(content)
                if message.HasField("run"):
                    items = message.run.config.update
                    return {item.key or ".".join(item.nested_key): json.loads(item.value_json) for item in items}
    except OSError, ValueError, damaged:
        pass
    return {}


def _records(stream: BinaryIO) -> Iterator[bytes]:
    """Yield the records of a log, joined from their fragments."""
    position = FILE_HEADER
    record = b""
    stream.seek(position)
    while True:
        # The rest of a block that is too short for a header is padding.
        left = BLOCK - position % BLOCK
        if left < FRAGMENT_HEADER:
            position += left
            stream.seek(position)
        header = stream.read(FRAGMENT_HEADER)
        if len(header) < FRAGMENT_HEADER:
            return
        # The header is a checksum of four bytes, which is skipped, the fragment's size in two, and its type in one.
        size, kind = struct.unpack_from("<HB", header, 4)
        record += stream.read(size)
        position += FRAGMENT_HEADER + size
        if kind in (FULL, LAST):
            yield record
            record = b""
