"""Read the named arrays of files of numpy, MATLAB, HDF5, PyTorch and pickle, within limits and without running code."""

from __future__ import annotations

import gzip
import math
import pickle
import re
import struct
import warnings
import zipfile
import zlib
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import install_command
from fedbus.data.conversions import conversion
from fedbus.data.errors import SourceMissingError, TableError
from fedbus.data.files import MAX_RATIO, size_text
from fedbus.data.part_names import TEST, TRAIN, VALIDATION
from fedbus.data.pickles import ForeignObjectError, PickledArray, load_pickle

Arrays = dict[str, NDArray[Any]]
Format = Literal["NPZ", "NPY", "MATLAB", "HDF5", "PyTorch", "pickle"]

MAX_BYTES = 20_000_000_000
"""Most bytes of a file's arrays, which have to fit into memory. The largest file of MedMNIST has 16 GB."""
HARMLESS_BYTES = 1_000_000_000
"""Bytes that a file's arrays may always have. Beyond them, they may be `MAX_RATIO` times as large as the file."""
MAX_ARRAYS = 10_000
"""Most arrays and groups in a file. Datasets have a few, or a few for each user."""
_ENDINGS: dict[str, Format] = {".npz": "NPZ", ".npy": "NPY", ".pt": "PyTorch", ".pth": "PyTorch"}
_STARTS: dict[bytes, Format] = {b"\x93NUMPY": "NPY", b"MATLAB ": "MATLAB", b"\x89HDF\r\n": "HDF5"}
_PICKLE = re.compile(r".*\.(pkl|pickle)(\.gz)?")
_OVERHEAD = 1_000
"""Bytes that each list or array counts besides its values, because converting it takes time."""
_BLOCK = 1 << 14
"""Packed bytes that are unpacked at a time. They grow at most a thousandfold."""


def array_format(path: Path) -> Format | None:
    """Return the format of a file with arrays, by its ending or its first bytes, or `None` for other files."""
    if not path.is_file():
        return None
    if found := _ENDINGS.get(path.suffix.lower()):
        return found
    with suppress(OSError), path.open("rb") as stream:
        start = stream.read(8)
        if _PICKLE.fullmatch(path.name.lower()) or re.match(rb"\x80[\x02-\x05]", start):
            return "pickle"
        return next((name for mark, name in _STARTS.items() if start.startswith(mark)), None)
    return None


def read_arrays(path: Path) -> Arrays:
    """Return the arrays of a file by name. Texts are Python strings, and single values are left out.

    Arrays in groups have names such as "train/x". A single array is called "x", and those of a pair "x" and "y".

    Raises TableError if the file is damaged, too large, or has objects that only code can restore. The hint then has a
    program that converts it. Raises SourceMissingError if reading needs a package that is not installed.
    """
    format_ = array_format(path) or "NPZ"
    try:
        found = _Collector(path)
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            found.add("", _READERS[format_](path, found))
    except ForeignObjectError as error:
        raise TableError(
            f"cannot read {path}: the {format_} file has Python objects ({error}), and loading them can run any code",
            hint=f"if you trust the file, {conversion(path, format_, str(error))}",
        ) from error
    except ImportError as error:
        raise SourceMissingError(
            f"reading the {format_} file {path} needs {error.name}",
            hint=f"{install_command('fedbus[export]' if format_ == 'PyTorch' else str(error.name))}; or where "
            f"{error.name} is installed, {conversion(path, format_)}",
        ) from error
    except FedbusError:
        raise
    except Exception as error:
        # For damaged files, these libraries raise nearly any exception.
        raise TableError(
            f"cannot read {path} as {format_}: {str(error) or type(error).__name__}",
            hint="download it again, or write it with numpy.savez(FILE, x=..., y=...)",
        ) from error
    return found.arrays


class _Collector:
    """Collects the arrays of a file, and counts their size against the limits."""

    def __init__(self, path: Path) -> None:
        self.arrays: Arrays = {}
        self.limit = min(MAX_BYTES, max(HARMLESS_BYTES, MAX_RATIO * path.stat().st_size))
        self._path = path
        self._bytes = self._count = 0

    def check(self, size: int) -> None:
        """Raise TableError if the file may not unpack to so many bytes."""
        if size > self.limit:
            raise TableError(
                f"{self._path} has {size_text(self._path.stat().st_size)}, and would unpack to more than the "
                f"{size_text(self.limit)} that are allowed for it",
                hint="save fewer examples, without compression: numpy.savez(FILE, x=..., y=...)",
            )

    def add(self, name: str, value: Any) -> None:
        """Add an array or a list, or the arrays in a dictionary or a tuple."""
        self._count += 1
        if self._count > MAX_ARRAYS:
            raise ValueError(f"it has more than {MAX_ARRAYS:,} arrays")
        is_group = isinstance(value, tuple) or (not name and isinstance(value, list) and len(value) in (2, 3))
        if is_group and not any(isinstance(item, str | int | float) for item in value):
            value = _named(value)
        elif isinstance(value, list) and value and isinstance(value[0], tuple) and len(value[0]) == 2:
            value = {"x": [pair[0] for pair in value], "y": [pair[1] for pair in value]}
        if isinstance(value, Mapping):
            for key, inner in value.items():
                key = key.decode("latin-1") if isinstance(key, bytes) else key
                self.add(f"{name}/{key}" if name else str(key), inner)
        elif fields := (array := self._array(value)).dtype.names:
            self.add("", {field: array[field] for field in fields})
        elif array.ndim:
            self.arrays[name or "x"] = array

    def _array(self, value: Any) -> NDArray[Any]:
        # A small file can refer to one large value many times, so every use counts.
        self._spend(_OVERHEAD)
        if isinstance(value, PickledArray):
            value = value.restore()
        if isinstance(value, np.ndarray) and value.dtype == object:
            value = value.tolist()
        if isinstance(value, list | tuple):
            self._spend(8 * len(value))
            if all(isinstance(item, int | float) for item in value):
                return np.array(value)
            if all(isinstance(item, str) for item in value):
                return np.array(value, object)
            items = [self._array(item) for item in value]
            if len({item.shape for item in items}) > 1:
                raise ValueError("its examples have different lengths")
            return np.stack(items)
        if not hasattr(value, "shape"):
            plain = value.decode("utf-8", "replace") if isinstance(value, bytes) else value
            return np.array(plain if isinstance(plain, str | int | float) else None, object)
        self._spend(math.prod(value.shape) * value.dtype.itemsize)
        array = np.asarray(_dense(value))
        if array.dtype.kind in "SO":
            return self._array(array.tolist())
        return array.astype(object) if array.dtype.kind == "U" else array

    def _spend(self, size: int) -> None:
        self._bytes += size
        self.check(self._bytes)


def _named(values: tuple[Any, ...] | list[Any]) -> Any:
    """Name the items of a tuple: inputs and labels, or such pairs for training, validation and test."""
    if len(values) in (2, 3) and all(isinstance(value, tuple) for value in values):
        return dict(zip((TRAIN, VALIDATION, TEST) if len(values) == 3 else (TRAIN, TEST), values, strict=True))
    return dict(zip(("x", "y") if len(values) == 2 else map("arr_{}".format, range(len(values))), values, strict=True))


def _dense(value: Any) -> Any:
    """Convert sparse matrices of scipy and tensors of PyTorch, which numpy cannot read itself."""
    if hasattr(value, "toarray"):
        return value.toarray()
    return value.detach().to_dense().numpy() if hasattr(value, "detach") else value


def _unpacked_size(path: Path) -> int:
    """Return the size of the files in a ZIP file, as it declares it. No reader unpacks more than that."""
    with zipfile.ZipFile(path) as archive:
        return sum(entry.file_size for entry in archive.infolist())


def _read_numpy(path: Path, found: _Collector) -> Any:
    try:
        if array_format(path) == "NPY":
            with path.open("rb") as stream:
                found.check(path.stat().st_size)
                return np.lib.format.read_array(stream, allow_pickle=False)
        found.check(_unpacked_size(path))
        with path.open("rb") as stream, np.load(stream, allow_pickle=False) as content:
            return dict(content)
    except ValueError as error:
        if "allow_pickle" in str(error):
            raise ForeignObjectError("arrays of the type object") from error
        raise


def _read_pickle(path: Path, found: _Collector) -> Any:
    found.check(path.stat().st_size)
    if path.suffix.lower() == ".gz":
        with gzip.open(path) as stream:
            while stream.read(_BLOCK):
                found.check(stream.tell())
        return load_pickle(gzip.decompress(path.read_bytes()))
    return load_pickle(path.read_bytes())


def _read_torch(path: Path, found: _Collector) -> Any:
    import torch

    found.check(_unpacked_size(path) if zipfile.is_zipfile(path) else path.stat().st_size)
    try:
        content = torch.load(path, map_location="cpu", weights_only=True)
    except pickle.UnpicklingError as error:
        if named := re.search(r"GLOBAL (\S+)", str(error)):
            raise ForeignObjectError(named[1]) from error
        raise ValueError("it is damaged") from error
    if isinstance(content, Mapping) and any(str(name).endswith(("weight", "state_dict")) for name in content):
        raise TableError(f"{path} has the weights of a model, not examples", hint="see fedbus artifacts build --help")
    return content


def _read_hdf5(path: Path, found: _Collector) -> Any:
    import h5py

    def visit(name: str, item: Any) -> None:
        if "pandas_type" in item.attrs:
            raise TableError(f"{path} is an HDF5 file of pandas", hint=conversion(path, "HDF5", "pandas"))
        # Links are not visited. Virtual and external arrays would read other files of this machine, too.
        if isinstance(item, h5py.Dataset) and item.shape and not name.startswith("#"):
            if item.is_virtual or item.external:
                raise ValueError(f"the values of {name} are in other files")
            found.add(name, item)
            if "MATLAB_class" in item.attrs:
                # MATLAB stores the axes in reverse order.
                found.arrays[name] = found.arrays[name].T

    with h5py.File(path, "r") as file:
        if "model_weights" in file or "layer_names" in file.attrs:
            raise TableError(f"{path} has the weights of a model, not examples")
        file.visititems(visit)
    return {}


def _read_matlab(path: Path, found: _Collector) -> Any:
    from scipy.io import loadmat

    with path.open("rb") as stream:
        header = stream.read(128)
        if header.startswith(b"MATLAB 7.3"):
            return _read_hdf5(path, found)
        # Each variable has a type and a length. Type 15 is compressed.
        size, order = path.stat().st_size, "<" if header.endswith(b"IM") else ">"
        while len(tag := stream.read(8)) == 8:
            kind, length = struct.unpack(f"{order}II", tag)
            end, unpacker = stream.tell() + length, zlib.decompressobj()
            while kind == 15 and (block := stream.read(min(_BLOCK, end - stream.tell()))):
                size += len(unpacker.decompress(block))
                found.check(size)
            stream.seek(end)
    return {name: value for name, value in loadmat(path, simplify_cells=True).items() if not name.startswith("__")}


_READERS = {
    "NPZ": _read_numpy,
    "NPY": _read_numpy,
    "MATLAB": _read_matlab,
    "HDF5": _read_hdf5,
    "PyTorch": _read_torch,
    "pickle": _read_pickle,
}
