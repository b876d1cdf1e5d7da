"""A large file is hashed once for as long as it stays the same."""

import hashlib
import os

from fedbus.bus.process import digests


def test_a_moved_file_is_not_read_again_but_a_changed_one_is(tmp_path, monkeypatch):
    monkeypatch.setattr(digests, "_LARGE_BYTES", 4)
    read = []
    hashed = digests._hashed
    monkeypatch.setattr(digests, "_hashed", lambda path: read.append(path.name) or hashed(path))
    built, moved = tmp_path / "built", tmp_path / "moved"
    built.write_bytes(b"weights")
    os.utime(built, ns=(0, 0))
    assert digests.sha256_of(built) == digests.sha256_of(built.rename(moved))
    moved.write_bytes(b"damaged")
    assert digests.sha256_of(moved) == hashlib.sha256(b"damaged").hexdigest()
    assert read == ["built", "moved"]
