"""Read the named arrays of files of numpy, MATLAB, HDF5, PyTorch and pickle, within limits and without running code.

In a pickle, even numpy's functions are replaced, because numpy trusts the state that a pickle gives to an array.
"""

from __future__ import annotations

import bz2
import gzip
import json
import lzma
import math
import pickle
import re
import shlex
import zipfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import IO, Any, Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.data.compression import MAX_RATIO
from fedbus.data.encodings import read_beginning
from fedbus.data.errors import SourceMissingError, TableError
from fedbus.data.formats.child_process import read_in_child
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION
from fedbus.data.tables.table import check_shape
from fedbus.data.wording import OTHER_DATA, size_text

Arrays = dict[str, NDArray[Any]]
Format = Literal["NPZ", "NPY", "MATLAB", "HDF5", "PyTorch", "pickle", "joblib"]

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
_OPENERS: dict[bytes, Callable[..., Any]] = {b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zXZ": lzma.open}
_BATCH_FILES = 100
"""NPY files that are read within the limits of the first one."""
_PEEK_BYTES = 1 << 20
"""Bytes after an unknown object of a pickle that show whether joblib wrote it."""
_PACKAGES = {"MATLAB": ["scipy.io"], "HDF5": ["h5py"], "PyTorch": ["torch"]}
_OVERHEAD_BYTES = 1_000
"""Bytes that each list or array counts besides its values, because converting it takes time."""


def array_format(path: Path) -> Format | None:
    """Return the format of a file with arrays, by its ending or its first bytes, or `None` for other files."""
    if not path.is_file():
        return None
    if found := _ENDINGS.get(path.suffix.lower()):
        return found
    with suppress(OSError):
        start = read_beginning(path)
        if _PICKLE.fullmatch(path.name.lower()) or re.match(rb"\x80[\x02-\x05]", start):
            return "pickle"
        if found := next((name for mark, name in _STARTS.items() if start.startswith(mark)), None):
            return found
        with path.open("rb") as stream:
            # A block of the user's own bytes may precede HDF5. It has 512 bytes, or 1,024, or 2,048, and so on.
            for offset in (0, *(1 << power for power in range(9, path.stat().st_size.bit_length()))):
                stream.seek(offset)
                if stream.read(len(_HDF5_MAGIC)) == _HDF5_MAGIC:
                    return "HDF5"
        # Version 4 has no mark, but begins with a small number of four bytes.
        return "MATLAB" if path.suffix.lower() == ".mat" and b"\0\0" in start[:4] else None
    return None


def read_arrays(path: Path) -> Arrays:
    """Return the arrays of a file by name. Texts are Python strings, and single values are left out.

    Arrays in groups have names such as "train/x". A single array is called "x", and those of a pair "x" and "y".

    Raises TableError if the file is damaged, too large, or has objects that only code can restore. The hint then has a
    program that converts it. Raises SourceMissingError if reading needs a package that is not installed.
    """
    format_ = array_format(path) or "NPZ"
    try:
        # A reader may hold the packed and the unpacked form of the arrays at the same time.
        return read_in_child(_read, path, growth=2 * MAX_RATIO, packages=_PACKAGES.get(format_, ()))
    except ImportError as error:
        # The child process starts faster without this module, which reads the metadata of packages.
        from fedbus.bus.process.installation import install_command

        raise SourceMissingError(
            f"reading the {format_} file {path} needs {error.name}",
            hint=f"{install_command('fedbus[export]' if format_ == 'PyTorch' else str(error.name))}; or where "
            f"{error.name} is installed, {_conversion_hint(path, format_)}",
        ) from error
    except OSError as error:
        raise TableError(
            f"cannot read {path} as {format_}: {error}",
            hint="download it again, or write it with numpy.savez(FILE, x=..., y=...)",
        ) from error


def read_npy_files(paths: Sequence[Path]) -> list[Arrays]:
    """Return what `read_arrays` returns for each file. One request for many small files is faster."""
    found = []
    for start in range(0, len(paths), _BATCH_FILES):
        first, *others = batch = paths[start : start + _BATCH_FILES]
        try:
            found += read_in_child(partial(_read_each, others), first, growth=2 * MAX_RATIO)
        except OSError:
            # Each file now has its own limits, and an error names the file.
            found += map(read_arrays, batch)
    return found


def _read_each(others: Sequence[Path], first: Path) -> list[Arrays]:
    return [_read(path) for path in (first, *others)]


def _read(path: Path) -> Arrays:
    format_, found = array_format(path) or "NPZ", _Collector(path)
    try:
        found.add("", _READERS[format_](path, found))
    except _ForeignObjectError as error:
        reason = f"the {format_} file has Python objects ({error}), and loading them can run any code"
        raise _code_error(path, format_, reason, str(error)) from error
    return found.arrays


def _code_error(path: Path, format_: Format, reason: str, objects: str = "") -> TableError:
    """Return the error for a file that only code can restore. It keeps the arguments of its hint for `converting`."""
    hint = f"if you trust the file, {_conversion_hint(path, format_, objects)}"
    error = TableError(f"cannot read {path}: {reason}", hint=hint)
    vars(error)["conversion"] = path, format_, objects
    return error


@contextmanager
def converting(folder: Path, files: Sequence[Path] = ()) -> Iterator[None]:
    """Widen the block's advice to convert a file to all such files of a folder, or to those among `files`."""
    try:
        yield
    except TableError as error:
        if "conversion" not in vars(error):
            raise
        path, format_, objects = vars(error)["conversion"]
        hint = f"if you trust the files, {_conversion_hint(path, format_, objects, folder, files)}"
        raise TableError(error.message, hint=hint) from None


class _Collector:
    """Collects the arrays of a file, and counts their size against the limits."""

    def __init__(self, path: Path) -> None:
        self.arrays: Arrays = {}
        self.limit = min(MAX_BYTES, max(HARMLESS_BYTES, MAX_RATIO * path.stat().st_size))
        self._path = path
        self._bytes = self._count = 0
        self._first_with: dict[str, str] = {}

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
            # A field keeps its plain name, unless several structured arrays have it, such as "train" and "test".
            for field in fields:
                first = self._first_with.setdefault(field, name)
                if first != name and field in self.arrays:
                    self.arrays[f"{first}/{field}"] = self.arrays.pop(field)
                self.add(field if first == name else f"{name}/{field}", array[field])
        elif array.ndim:
            check_shape(self._path, name or "x", array.shape)
            self.arrays[name or "x"] = array

    def _array(self, value: Any) -> NDArray[Any]:
        # A small file can refer to one large value many times, so every use counts.
        self._spend(_OVERHEAD_BYTES)
        if isinstance(value, _PickledArray):
            value = value.restore()
        if isinstance(value, np.ndarray) and value.dtype == object:
            value = value.tolist()
        if isinstance(value, list | tuple):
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
            plain = value.decode("utf-8", "replace") if isinstance(value, bytes) else value
            return np.array(plain if isinstance(plain, str | int | float) else None, object)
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


def _named(values: tuple[Any, ...] | list[Any]) -> Any:
    """Name the items of a tuple: inputs and labels, or such pairs for training, validation and test."""
    if len(values) in (2, 3) and all(isinstance(value, tuple) for value in values):
        return dict(zip((TRAIN, VALIDATION, TEST) if len(values) == 3 else (TRAIN, TEST), values, strict=True))
    return dict(zip(("x", "y") if len(values) == 2 else map("arr_{}".format, range(len(values))), values, strict=True))


def dense(value: Any) -> Any:
    """Convert sparse matrices of scipy and tensors of PyTorch, which numpy cannot read itself."""
    if hasattr(value, "toarray"):
        return value.toarray()
    return value.detach().cpu().to_dense().numpy() if hasattr(value, "detach") else value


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
            raise _ForeignObjectError("arrays of the type object") from error
        raise


def _read_pickle(path: Path, found: _Collector) -> Any:
    found.check(path.stat().st_size)
    start = read_beginning(path)
    # joblib compresses with zlib by default. No pickle begins with its first byte.
    if start.startswith(b"\x78"):
        _refuse_joblib(path, found)
    stream: IO[bytes]
    with next((open_ for mark, open_ in _OPENERS.items() if start.startswith(mark)), open)(path, "rb") as stream:
        try:
            return _Unpickler(stream, encoding="latin-1").load()
        except _ForeignObjectError:
            # An object of another class, such as a data frame, may precede the first array.
            end = stream.tell()
            stream.seek(0)
            if b"joblib.numpy_pickle" in stream.read(end + _PEEK_BYTES):
                _refuse_joblib(path, found)
            raise


def _refuse_joblib(path: Path, found: _Collector) -> None:
    raise _code_error(path, "joblib", "it is a file of joblib, and loading it with joblib can run any code")


def _read_torch(path: Path, found: _Collector) -> Any:
    import torch

    found.check(_unpacked_size(path) if zipfile.is_zipfile(path) else path.stat().st_size)
    try:
        content = torch.load(path, map_location="cpu", weights_only=True)
    except pickle.UnpicklingError as error:
        if named := re.search(r"GLOBAL (\S+)", str(error)):
            raise _ForeignObjectError(named[1]) from error
        raise ValueError("it is damaged") from error
    if isinstance(content, Mapping) and any(str(name).endswith(("weight", "state_dict")) for name in content):
        raise TableError(f"{path} has the weights of a model, not examples", hint="see fedbus artifacts build --help")
    return content


def _read_hdf5(path: Path, found: _Collector) -> Any:
    import h5py

    def visit(name: str, item: Any) -> None:
        if "pandas_type" in item.attrs:
            raise TableError(f"{path} is an HDF5 file of pandas", hint=_conversion_hint(path, "HDF5", "pandas"))
        # Links are not visited.
        if name.startswith("#"):
            return
        if "MATLAB_class" not in item.attrs:
            # The datasets below a sparse matrix of MATLAB are its parts.
            if isinstance(item, h5py.Dataset) and item.shape and "MATLAB_sparse" not in item.parent.attrs:
                found.add(name, _stored_here(item))
        elif isinstance(item, h5py.Dataset) or "MATLAB_sparse" in item.attrs:
            found.add(name, _matlab_value(item, found))

    with h5py.File(path, "r") as file:
        if "model_weights" in file or "layer_names" in file.attrs:
            raise TableError(f"{path} has the weights of a model, not examples")
        file.visititems(visit)
    return {}


def _stored_here(dataset: Any) -> Any:
    """Return a dataset of HDF5. Raise ValueError if it would read other files of this machine."""
    if dataset.is_virtual or dataset.external:
        raise ValueError(f"the values of {dataset.name.lstrip('/')} are in other files")
    return dataset


def _matlab_value(item: Any, found: _Collector) -> Any:
    """Return the value of a variable or a cell of MATLAB 7.3, which stores the axes in reverse order."""
    import h5py
    from scipy.sparse import csc_array

    if "MATLAB_sparse" in item.attrs:
        if not all(isinstance(item.get(part, getlink=True), h5py.HardLink) for part in item):
            raise ValueError(f"the values of {item.name.lstrip('/')} are in other files")
        # A matrix of zeros has only the starts of its columns.
        data, rows, starts = (_stored_here(item[part])[()] if part in item else [] for part in ("data", "ir", "jc"))
        return csc_array((data, rows, starts), shape=(int(item.attrs["MATLAB_sparse"]), len(starts) - 1))
    kind = np.asarray(item.attrs.get("MATLAB_class", ""), "S")
    if item.attrs.get("MATLAB_empty") or not isinstance(item, h5py.Dataset):
        return "" if kind == b"char" else None
    found.check(item.nbytes)
    array = _stored_here(item)[()].T
    if kind == b"char":
        texts = [row.astype("<u2").tobytes().decode("utf-16-le", "replace") for row in array]
        return texts[0] if len(texts) == 1 else texts
    if kind != b"cell":
        return array
    cells = [_matlab_value(item.file[reference], found) for reference in array.flat]
    cells = [cell.squeeze() if isinstance(cell, np.ndarray) else cell for cell in cells]
    if len({np.shape(cell) for cell in cells}) > 1:
        # Such cells hold descriptions of the data rather than examples.
        return None
    return np.fromiter(cells, object).reshape(array.shape).squeeze()


def _read_matlab(path: Path, found: _Collector) -> Any:
    from scipy.io import loadmat

    if read_beginning(path).startswith(b"MATLAB 7.3"):
        return _read_hdf5(path, found)
    found.check(path.stat().st_size)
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


class _ForeignObjectError(pickle.UnpicklingError):
    """A pickle has an object that only the code of its class can restore. The message is the name of the class."""


class _PickledArray:
    """A numpy array as a pickle describes it."""

    def __init__(
        self, shape: Any = (), dtype: Any = None, fortran: Any = False, content: Any = b"", axes: Any = None
    ) -> None:
        self._state, self._axes = (shape, dtype, fortran, content), axes

    def __setstate__(self, state: tuple[Any, ...]) -> None:
        self._state = state[-4:]

    def restore(self) -> NDArray[Any] | list[Any]:
        """Return the array, or the list of its values if they are Python objects.

        Raises ValueError if it is damaged, and _ForeignObjectError if it has Python objects and several axes.
        """
        shape, dtype, fortran, content = self._state
        if isinstance(content, list):
            if len(shape) > 1:
                raise _ForeignObjectError("arrays of the type object")
            return content
        if not isinstance(dtype, _PickledType):
            raise ValueError("an array has no type")
        array = np.frombuffer(_as_bytes(content), dtype.restore()).reshape(shape, order="F" if fortran else "C")
        return array if self._axes is None else array.transpose(self._axes)


class _PickledType:
    """The type of an array's values."""

    def __init__(self, name: str) -> None:
        self._name, self._order = name, "="

    def __setstate__(self, state: tuple[Any, ...]) -> None:
        self._order = state[1]

    def restore(self) -> np.dtype[Any]:
        dtype = np.dtype(f"{self._order}{self._name}")
        if dtype.kind not in "biufSU":
            raise ValueError(f"an array has values of the type {dtype}")
        return dtype


class _Unpickler(pickle.Unpickler):
    """Loads a pickle of Python 2 or 3, with a `_PickledArray` for each array."""

    def find_class(self, module: str, name: str) -> Any:
        # A pickle can set attributes of what this returns, so each call creates another function.
        match module.replace("numpy._core", "numpy.core"), name:
            case ("numpy.core.multiarray", "_reconstruct") | ("numpy", "ndarray"):
                return lambda *_: _PickledArray()
            case "numpy.core.multiarray", "scalar":
                return lambda dtype, content: _PickledArray((), dtype, False, content)
            case "numpy.core.numeric", "_frombuffer":
                return lambda data, dtype, shape, order, axes=None: _PickledArray(
                    shape, dtype, order == "F", data, axes
                )
            case "numpy", "dtype":
                return lambda name, *_: _PickledType(name)
            case "_codecs", "encode":
                # Protocol 2 stores bytes as text. `_as_bytes` converts the content of arrays.
                return lambda text, _: text
            case "collections", "OrderedDict":
                return lambda: {}
        raise _ForeignObjectError(f"{module}.{name}")


def _as_bytes(content: Any) -> Any:
    return content.encode("latin-1") if isinstance(content, str) else content


def _conversion_hint(
    path: Path, format_: Format, objects: str = "", folder: Path | None = None, files: Sequence[Path] = ()
) -> str:
    """Return a hint with statements of Python that write an NPZ file, or a CSV file for a data frame.

    They form one shell command, because errors are printed as one line.

    Args:
        path: the file to convert.
        format_: its format.
        objects: the class of its content, such as "pandas.DataFrame", if only code can restore it.
        folder: a folder in which all files with its ending are converted. `files` limits them.
    """
    text, is_frame = partial(json.dumps, ensure_ascii=False, default=str), objects.startswith("pandas")
    ending = ".csv" if is_frame else ".npz"
    out = f"{folder.resolve().name}-converted" if folder else f"{path.name.partition('.')[0]}-converted{ending}"
    file, target = ("file", "out") if folder else (text(path), text(out))
    pair = 'zip("xy", [content] if hasattr(content, "shape") else content)'
    arrays = f'(content.items() if hasattr(content, "items") else {pair}) if np.ndim(a) for b in [np.asarray(a)]'
    plain = 'a.toarray() if hasattr(a, "toarray") else b.tolist() if b.dtype == object else b'
    save = f"np.savez({target}, **{{str(name): np.array({plain}) for name, a in {arrays}}})"
    match format_:
        case "NPZ":
            # An array without axes can hold a dictionary of arrays, as in the files of PFLlib.
            inner = '[((n + "/") * (len(z) > 1) + k, v) for k, v in a[()].items()] if type(a[()]) is dict else [(n, a)]'
            opened = f"for z in [np.load({file}, allow_pickle=True)] for n, a in z.items()"
            imported, load = "", f"dict(pair {opened} for pair in ({inner}))"
        case "NPY":
            imported, load = "", f"np.load({file}, allow_pickle=True)[()]"
        case "PyTorch":
            imported, load = ", torch", f'torch.load({file}, map_location="cpu", weights_only={not objects})'
        case "pickle":
            imported, load = ", pandas", f"pandas.read_pickle({file})"
        case "joblib":
            imported, load = ", joblib", f"joblib.load({file})"
        case _ if is_frame:
            imported, load = ", pandas", f"pandas.read_hdf({file})"
        case _:
            imported, load = ", h5py", f"h5py.File({file}); names = []; content.visit(names.append)"
            axes = ".T" if format_ == "MATLAB" else ""
            arrays = f'np.array(list(content[n])){axes} for n in names if getattr(content[n], "shape", ())'
            save = f"np.savez({target}, **{{n: {arrays}}})"
    if is_frame:
        save = f"content.to_csv({target}, index=False)"
    elif objects.startswith(("torch.utils.data", "torchvision.datasets")):
        save = f"np.savez({target}, x=[np.asarray(x) for x, _ in content], y=[np.asarray(y) for _, y in content])"
    program = f"import numpy as np{imported}; content = {load}; {save}"
    if folder:
        named = [file for file in files if file.suffix == path.suffix]
        found = (
            f"map(Path, {text(named)})"
            if named
            else f"sorted(Path({text(folder)}).rglob({text('[!.]*' + path.suffix)}))"
        )
        program = (
            f"import numpy as np{imported}; from pathlib import Path; "
            f"[(out.parent.mkdir(parents=True, exist_ok=True), {save}) for file in {found} for content in [{load}] "
            f'for out in [Path({text(out)}, file.relative_to({text(folder)})).with_suffix("{ending}")]]'
        )
    # Only loading the content would show whether this holds.
    condition = "it is a single data frame" if is_frame else "all examples have one shape"
    return (
        f"pass the content to fedbus.prepare (see {OTHER_DATA}), or if {condition}, write {out} with this command, "
        f"and prepare that {'folder' if folder else 'file'}: python -c {shlex.quote(program)}"
    )
