"""Read the named arrays of files of numpy, MATLAB, HDF5, PyTorch and pickle, within limits and without running code.

The bytes of the arrays are counted, because a small file can unpack to more than fits into memory.
"""

from __future__ import annotations

import bz2
import gzip
import lzma
import math
import pickle
import re
import zipfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, Any

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.process.site_packages import package_of
from fedbus.data.compression import MAX_RATIO
from fedbus.data.encodings import read_beginning
from fedbus.data.errors import SourceMissingError, TableError
from fedbus.data.formats.child_process import read_in_child
from fedbus.data.formats.conversion_hints import Format, conversion_hint, needs_code_error
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION
from fedbus.data.formats.pickles import ArrayUnpickler, ForeignObjectError, PickledArray
from fedbus.data.tables.size_limits import check_shape
from fedbus.data.wording import size_text

Arrays = dict[str, NDArray[Any]]

MAX_BYTES = 20_000_000_000
"""Most bytes of a file's arrays, which have to fit into memory. The largest file of MedMNIST has 16 GB."""
HARMLESS_BYTES = 1_000_000_000
"""Bytes that a file's arrays may always have. Beyond them, they may be `MAX_RATIO` times as large as the file."""
MAX_ARRAYS = 10_000
"""Most arrays and groups in a file. Datasets have a few, or a few for each user."""
_ENDINGS: dict[str, Format] = {".npz": "NPZ", ".npy": "NPY", ".pt": "PyTorch", ".pth": "PyTorch", ".joblib": "joblib"}
_STARTS: dict[bytes, Format] = {b"\x93NUMPY": "NPY", b"MATLAB ": "MATLAB"}
_HDF5_MAGIC = b"\x89HDF\r\n"
_PICKLE = re.compile(r".*\.(pkl|pickle)(\.gz)?")
_PICKLE_START = re.compile(rb"\x80[\x02-\x05]")
"""Pickles of the protocols 2 to 5 begin with their number."""
_OPENERS: dict[bytes, Callable[..., Any]] = {b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zXZ": lzma.open}
_BATCH_FILES = 100
"""NPY files in one request to the child process. They share the limits that follow from the size of the first one."""
_PEEK_BYTES = 1 << 20
"""Bytes after an unknown object of a pickle that show whether joblib wrote it."""
_PACKAGES = {"MATLAB": ["scipy.io"], "HDF5": ["h5py"], "PyTorch": ["torch"]}
_OVERHEAD_BYTES = 1_000
"""Bytes that each list or array counts besides its values, because converting it takes time."""


def array_format(path: Path) -> Format | None:
    """Return the format of a file with arrays, by its ending or its first bytes, or `None` for other files."""
    if not path.is_file():
        return None
    if format_ := _ENDINGS.get(path.suffix.lower()):
        return format_
    with suppress(OSError):
        start = read_beginning(path)
        if _PICKLE.fullmatch(path.name.lower()) or _PICKLE_START.match(start):
            return "pickle"
        for mark, format_ in _STARTS.items():
            if start.startswith(mark):
                return format_
        if _is_hdf5(path):
            return "HDF5"
        # Files of MATLAB 4 have no magic bytes, but begin with a small 32-bit integer, of which two bytes are zero.
        if path.suffix.lower() == ".mat" and b"\0\0" in start[:4]:
            return "MATLAB"
    return None


def _is_hdf5(path: Path) -> bool:
    with path.open("rb") as stream:
        # A block of the user's own bytes may precede HDF5. It has 512 bytes, or 1,024, or 2,048, and so on.
        block_sizes = [1 << power for power in range(9, path.stat().st_size.bit_length())]
        for offset in (0, *block_sizes):
            stream.seek(offset)
            if stream.read(len(_HDF5_MAGIC)) == _HDF5_MAGIC:
                return True
    return False


def read_arrays(path: Path) -> Arrays:
    """Return the arrays of a file by name. Texts are Python strings, and single values are left out.

    Arrays in groups have names such as "train/x". A single array is called "x", and those of a pair "x" and "y".

    Raises TableError if the file is damaged, too large, or has objects that only code can restore. The hint then has a
    program that converts it. Raises SourceMissingError if reading needs a package that is not installed.
    """
    format_ = array_format(path) or "NPZ"
    try:
        # `growth` is doubled, because a reader may hold the packed and the unpacked form of the arrays at the same
        # time.
        return read_in_child(_read, path, growth=2 * MAX_RATIO, packages=_PACKAGES.get(format_, ()))
    except ImportError as error:
        # The child process starts faster without this module, which reads the metadata of packages.
        from fedbus.bus.process.installation import install_command

        package = package_of(str(error.name))
        raise SourceMissingError(
            f"reading the {format_} file {path} needs {error.name}",
            hint=f"{install_command(package)}; or where {error.name} is installed, {conversion_hint(path, format_)}",
        ) from error
    except OSError as error:
        raise TableError(
            f"cannot read {path} as {format_}: {error}",
            hint="download it again, or write it with numpy.savez(FILE, x=..., y=...)",
        ) from error


def read_npy_files(paths: Sequence[Path]) -> list[Arrays]:
    """Return what `read_arrays` returns for each file. One request for many small files is faster."""
    contents = []
    for start in range(0, len(paths), _BATCH_FILES):
        batch = paths[start : start + _BATCH_FILES]
        first, *others = batch
        try:
            contents += read_in_child(partial(_read_each, others), first, growth=2 * MAX_RATIO)
        except OSError:
            # Read the files one by one, so that each has its own limits, and an error names the right file.
            contents += map(read_arrays, batch)
    return contents


def _read_each(others: Sequence[Path], first: Path) -> list[Arrays]:
    return [_read(path) for path in (first, *others)]


def _read(path: Path) -> Arrays:
    """Read a file in the child process."""
    format_ = array_format(path) or "NPZ"
    collector = _Collector(path)
    try:
        collector.add("", _READERS[format_](path, collector))
    except ForeignObjectError as error:
        reason = f"the {format_} file has Python objects ({error}), and loading them can run any code"
        raise needs_code_error(path, format_, reason, str(error)) from error
    return collector.arrays


class _Collector:
    """Collects the arrays of a file, and counts their size against the limits."""

    def __init__(self, path: Path) -> None:
        self.arrays: Arrays = {}
        self.limit = min(MAX_BYTES, max(HARMLESS_BYTES, MAX_RATIO * path.stat().st_size))
        self._path = path
        self._bytes = 0
        self._count = 0
        self._first_with_field: dict[str, str] = {}
        """For each field name, the name of the first structured array that had it."""

    def check(self, size: int) -> None:
        """Raise TableError if the file may not unpack to this many bytes."""
        if size > self.limit:
            raise TableError(
                f"{self._path} has {size_text(self._path.stat().st_size)}, and would unpack to more than the "
                f"{size_text(self.limit)} that are allowed for it",
                hint="save fewer examples, without compression: numpy.savez(FILE, x=..., y=...)",
            )

    def add(self, name: str, value: Any) -> None:
        """Add an array or a list, or the arrays in a dictionary or a tuple. `name` is "" for the whole file."""
        self._count += 1
        if self._count > MAX_ARRAYS:
            raise ValueError(f"it has more than {MAX_ARRAYS:,} arrays")
        value = _as_group(value, is_whole_file=not name)
        if isinstance(value, Mapping):
            for key, inner in value.items():
                key = key.decode("latin-1") if isinstance(key, bytes) else key
                self.add(f"{name}/{key}" if name else str(key), inner)
            return
        array = self._array(value)
        if array.dtype.names:
            for field in array.dtype.names:
                self._add_field(name, field, array[field])
        elif array.ndim:
            check_shape(self._path, name or "x", array.shape)
            self.arrays[name or "x"] = array

    def _add_field(self, name: str, field: str, values: NDArray[Any]) -> None:
        """Add a field of the structured array `name`.

        A field keeps its plain name, unless several structured arrays have it, such as "train" and "test".
        """
        first = self._first_with_field.setdefault(field, name)
        if first == name:
            self.add(field, values)
            return
        if field in self.arrays:
            self.arrays[f"{first}/{field}"] = self.arrays.pop(field)
        self.add(f"{name}/{field}", values)

    def _array(self, value: Any) -> NDArray[Any]:
        """Convert a value into an array, and count its bytes first. Texts become Python strings."""
        # A small file can refer to one large value many times, so every use counts.
        self._spend(_OVERHEAD_BYTES)
        if isinstance(value, PickledArray):
            value = value.restore()
        if isinstance(value, np.ndarray) and value.dtype == object:
            # Python objects can be of any size, so they are counted one by one, like the items of a list.
            value = value.tolist()
        if isinstance(value, list | tuple):
            # Each item takes a pointer or a 64-bit number.
            self._spend(8 * len(value))
            if all(isinstance(item, int | float) for item in value):
                return np.array(value)
            if all(isinstance(item, str) for item in value):
                self._spend(sum(map(len, value)))
                return np.array(value, object)
            items = [self._array(item) for item in value]
            if len({item.shape for item in items}) > 1:
                raise ValueError("its examples have different lengths")
            return np.stack(items)
        if not hasattr(value, "shape"):
            # This is a single value. Anything but a text or a number becomes None.
            plain = value.decode("utf-8", "replace") if isinstance(value, bytes) else value
            return np.array(plain if isinstance(plain, str | int | float) else None, object)
        # What remains is an array, a tensor, a sparse matrix or a dataset of HDF5. Count it before it is expanded.
        self._spend(math.prod(value.shape) * value.dtype.itemsize)
        array = np.asarray(dense(value))
        if array.dtype.kind in "SUO":
            check_shape(self._path, "an array of texts", array.shape)
        if array.dtype.kind in "SO":
            return self._array(array.tolist())
        return array.astype(object) if array.dtype.kind == "U" else array

    def _spend(self, size: int) -> None:
        self._bytes += size
        self.check(self._bytes)


def _as_group(value: Any, *, is_whole_file: bool) -> Any:
    """Return a tuple of arrays, or a list of pairs (x, y), as a dictionary. Return other values as they are."""
    # A whole file with a list of two or three items is like a tuple. It would be too short for a list of examples.
    is_short_list = is_whole_file and isinstance(value, list) and len(value) in (2, 3)
    is_like_tuple = isinstance(value, tuple) or is_short_list
    if is_like_tuple and not any(isinstance(item, str | int | float) for item in value):
        return _named(value)
    if isinstance(value, list) and value and isinstance(value[0], tuple) and len(value[0]) == 2:
        return {"x": [pair[0] for pair in value], "y": [pair[1] for pair in value]}
    return value


def _named(values: tuple[Any, ...] | list[Any]) -> Any:
    """Name the items of a tuple: inputs and labels, or such pairs for training, validation and test."""
    match values:
        case [tuple() as training, tuple() as validation, tuple() as test]:
            return {TRAIN: training, VALIDATION: validation, TEST: test}
        case [tuple() as training, tuple() as test]:
            return {TRAIN: training, TEST: test}
        case [inputs, labels]:
            return {"x": inputs, "y": labels}
    return {f"arr_{index}": value for index, value in enumerate(values)}


def dense(value: Any) -> Any:
    """Convert sparse matrices of scipy and tensors of PyTorch, which numpy cannot read itself."""
    if hasattr(value, "toarray"):
        return value.toarray()
    return value.detach().cpu().to_dense().numpy() if hasattr(value, "detach") else value


def _unpacked_size(path: Path) -> int:
    """Return the size of the files in a ZIP file, as it declares it. No reader unpacks more than that."""
    with zipfile.ZipFile(path) as archive:
        return sum(entry.file_size for entry in archive.infolist())


def _read_numpy(path: Path, collector: _Collector) -> Any:
    try:
        if array_format(path) == "NPY":
            with path.open("rb") as stream:
                collector.check(path.stat().st_size)
                return np.lib.format.read_array(stream, allow_pickle=False)
        collector.check(_unpacked_size(path))
        with path.open("rb") as stream, np.load(stream, allow_pickle=False) as content:
            return dict(content)
    except ValueError as error:
        if "allow_pickle" in str(error):
            raise ForeignObjectError("arrays of the type object") from error
        raise


def _read_pickle(path: Path, collector: _Collector) -> Any:
    collector.check(path.stat().st_size)
    start = read_beginning(path)
    # joblib compresses with zlib by default. No pickle begins with its first byte.
    if start.startswith(b"\x78"):
        _refuse_joblib(path, collector)
    open_file = next((opener for mark, opener in _OPENERS.items() if start.startswith(mark)), open)
    stream: IO[bytes]
    with open_file(path, "rb") as stream:
        try:
            return ArrayUnpickler(stream, encoding="latin-1").load()
        except ForeignObjectError:
            # Files of joblib need other advice. Their mark comes with the first array, which may lie beyond the object
            # that was refused, such as a data frame. So search a little further.
            end = stream.tell()
            stream.seek(0)
            if b"joblib.numpy_pickle" in stream.read(end + _PEEK_BYTES):
                _refuse_joblib(path, collector)
            raise


def _refuse_joblib(path: Path, collector: _Collector) -> None:
    raise needs_code_error(path, "joblib", "it is a file of joblib, and loading it with joblib can run any code")


def _read_torch(path: Path, collector: _Collector) -> Any:
    import torch

    collector.check(_unpacked_size(path) if zipfile.is_zipfile(path) else path.stat().st_size)
    try:
        content = torch.load(path, map_location="cpu", weights_only=True)
    except pickle.UnpicklingError as error:
        if named := re.search(r"GLOBAL (\S+)", str(error)):
            raise ForeignObjectError(named[1]) from error
        raise ValueError("it is damaged") from error
    if isinstance(content, Mapping) and any(str(name).endswith(("weight", "state_dict")) for name in content):
        raise TableError(f"{path} has the weights of a model, not examples", hint="see fedbus artifacts build --help")
    return content


def _read_hdf5(path: Path, collector: _Collector) -> Any:
    """Add the datasets to the collector directly, because they can be read only while the file is open."""
    import h5py

    def visit(name: str, item: Any) -> None:
        if "pandas_type" in item.attrs:
            raise TableError(f"{path} is an HDF5 file of pandas", hint=conversion_hint(path, "HDF5", "pandas"))
        # MATLAB keeps the contents of cells in groups such as #refs#. `_matlab_value` reaches them by reference.
        if name.startswith("#"):
            return
        if "MATLAB_class" not in item.attrs:
            # The datasets below a sparse matrix of MATLAB are its parts.
            if isinstance(item, h5py.Dataset) and item.shape and "MATLAB_sparse" not in item.parent.attrs:
                collector.add(name, _stored_here(item))
        elif isinstance(item, h5py.Dataset) or "MATLAB_sparse" in item.attrs:
            collector.add(name, _matlab_value(item, collector))

    with h5py.File(path, "r") as file:
        if "model_weights" in file or "layer_names" in file.attrs:
            raise TableError(f"{path} has the weights of a model, not examples")
        # This follows no links, which could lead to other files.
        file.visititems(visit)
    return {}


def _stored_here(dataset: Any) -> Any:
    """Return a dataset of HDF5. Raise ValueError if it would read other files of this machine."""
    if dataset.is_virtual or dataset.external:
        raise ValueError(f"the values of {dataset.name.lstrip('/')} are in other files")
    return dataset


def _matlab_value(item: Any, collector: _Collector) -> Any:
    """Return the value of a variable or a cell of MATLAB 7.3, which stores the axes in reverse order."""
    import h5py
    from scipy.sparse import csc_array

    if "MATLAB_sparse" in item.attrs:
        if not all(isinstance(item.get(part, getlink=True), h5py.HardLink) for part in item):
            raise ValueError(f"the values of {item.name.lstrip('/')} are in other files")
        # "ir" has the row indices, "jc" the starts of the columns, and the attribute the number of rows. A matrix of
        # zeros has only "jc".
        parts: list[Any] = [_stored_here(item[part])[()] if part in item else [] for part in ("data", "ir", "jc")]
        data, rows, starts = parts
        return csc_array((data, rows, starts), shape=(int(item.attrs["MATLAB_sparse"]), len(starts) - 1))
    kind = np.asarray(item.attrs.get("MATLAB_class", ""), "S")
    if item.attrs.get("MATLAB_empty") or not isinstance(item, h5py.Dataset):
        return "" if kind == b"char" else None
    collector.check(item.nbytes)
    array = _stored_here(item)[()].T
    if kind == b"char":
        # Each row of a character matrix is a text in UTF-16.
        texts = [row.astype("<u2").tobytes().decode("utf-16-le", "replace") for row in array]
        return texts[0] if len(texts) == 1 else texts
    if kind != b"cell":
        return array
    # A cell array contains references to values that are stored elsewhere in the file.
    cells = [_matlab_value(item.file[reference], collector) for reference in array.flat]
    cells = [cell.squeeze() if isinstance(cell, np.ndarray) else cell for cell in cells]
    if len({np.shape(cell) for cell in cells}) > 1:
        # Such cells hold descriptions of the data rather than examples.
        return None
    return np.fromiter(cells, object).reshape(array.shape).squeeze()


def _read_matlab(path: Path, collector: _Collector) -> Any:
    from scipy.io import loadmat

    if read_beginning(path).startswith(b"MATLAB 7.3"):
        return _read_hdf5(path, collector)
    collector.check(path.stat().st_size)
    return {name: value for name, value in loadmat(path, simplify_cells=True).items() if not name.startswith("__")}


_READERS = {
    "NPZ": _read_numpy,
    "NPY": _read_numpy,
    "MATLAB": _read_matlab,
    "HDF5": _read_hdf5,
    "PyTorch": _read_torch,
    "pickle": _read_pickle,
    "joblib": _refuse_joblib,
}
