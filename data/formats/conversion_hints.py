"""Write the advice for a file of arrays that fedbus does not load: a command that converts it to NPZ or CSV.

fedbus never runs code from a data file, so it refuses pickled Python objects. Somebody who trusts the file can run the
command themselves. It is a Python program in a single line, because errors are printed as one line. That is why the
program loops with comprehensions, and names values with `for name in [value]`.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Literal, NamedTuple

from fedbus.bus.process.systems import shell_word
from fedbus.data.errors import TableError
from fedbus.data.phrases import WRITE_FILE
from fedbus.data.wording import OTHER_DATA

Format = Literal["NPZ", "NPY", "MATLAB", "HDF5", "PyTorch", "pickle", "joblib"]


class _Refused(NamedTuple):
    """The arguments of `conversion_hint` for a file that was refused."""

    path: Path
    format_: Format
    objects: str


def needs_code_error(path: Path, format_: Format, reason: str, objects: str = "") -> TableError:
    """Return the error for a file that only code can restore. It keeps the arguments of its hint for `converting`."""
    hint = f"if you trust the file, {conversion_hint(path, format_, objects)}"
    error = TableError(f"cannot read {path}: {reason}", hint=hint)
    # Files are read in a child process, which pickles its errors. An attribute of the error survives that.
    vars(error)["conversion"] = _Refused(path, format_, objects)
    return error


@contextmanager
def converting(folder: Path, files: Sequence[Path] = ()) -> Iterator[None]:
    """If the block raises a `needs_code_error`, extend its advice to all such files of the folder, or of `files`."""
    try:
        yield
    except TableError as error:
        if "conversion" not in vars(error):
            raise
        path, format_, objects = vars(error)["conversion"]
        hint = f"if you trust the files, {conversion_hint(path, format_, objects, folder, files)}"
        raise TableError(error.message, hint=hint) from None


def conversion_hint(
    path: Path, format_: Format, objects: str = "", folder: Path | None = None, files: Sequence[Path] = ()
) -> str:
    """Return a hint with a shell command that writes an NPZ file, or a CSV file for a data frame.

    Args:
        path: the file to convert.
        format_: its format.
        objects: the Python class of its content, such as "pandas.DataFrame", or "" for plain arrays.
        folder: if given, the command converts all files below it that have the same ending as `path`.
        files: limits the conversion of `folder` to these files.
    """
    is_frame = objects.startswith("pandas")
    ending = ".csv" if is_frame else ".npz"
    if folder:
        out = f"{folder.resolve().name}-converted"
        imports, load = _loading(format_, objects, file="file")
        save = _saving(format_, objects, target="out")
        listing = _listing(folder, files, path.suffix)
        program = (
            f"{imports}; from pathlib import Path; "
            f"[(out.parent.mkdir(parents=True, exist_ok=True), {save}) for file in {listing} for content in [{load}] "
            f'for out in [Path({_literal(out)}, file.relative_to({_literal(folder)})).with_suffix("{ending}")]]'
        )
    else:
        out = f"{path.name.partition('.')[0]}-converted{ending}"
        imports, load = _loading(format_, objects, file=_literal(path))
        save = _saving(format_, objects, target=_literal(out))
        program = f"{imports}; content = {load}; {save}"
    # The command works only under this condition, which fedbus cannot check without loading the file.
    condition = "it is a single data frame" if is_frame else "all examples have one shape"
    return (
        f"pass the content to fedbus.prepare (see {OTHER_DATA}), or if {condition}, {WRITE_FILE.format(file=out)}, "
        f"and prepare that {'folder' if folder else 'file'}: python -c {shell_word(program)}"
    )


def _literal(value: object) -> str:
    """Write a path, or a list of paths, as Python code. Double quotes need no escapes in the shell command."""
    return json.dumps(value, ensure_ascii=False, default=str)


def _listing(folder: Path, files: Sequence[Path], suffix: str) -> str:
    """Return code that lists those of `files` that have the ending, or else all such files below the folder."""
    named = [file for file in files if file.suffix == suffix]
    if named:
        return f"map(Path, {_literal(named)})"
    return f"sorted(Path({_literal(folder)}).rglob({_literal('[!.]*' + suffix)}))"


def _loading(format_: Format, objects: str, *, file: str) -> tuple[str, str]:
    """Return the program's import statement, and the code whose value becomes `content`. `file` is code too."""
    numpy = "import numpy as np"
    match format_:
        case "NPZ":
            # In the code, `z` is the archive, and `a` its array named `n`. An array without axes can hold a dictionary
            # of arrays, as in the files of PFLlib, and `a[()]` unwraps it. Its keys `k` then become the names, with
            # "n/" in front if the archive has several arrays.
            inner = '[((n + "/") * (len(z) > 1) + k, v) for k, v in a[()].items()] if type(a[()]) is dict else [(n, a)]'
            opened = f"for z in [np.load({file}, allow_pickle=True)] for n, a in z.items()"
            return numpy, f"dict(pair {opened} for pair in ({inner}))"
        case "NPY":
            return numpy, f"np.load({file}, allow_pickle=True)[()]"
        case "PyTorch":
            return f"{numpy}, torch", f'torch.load({file}, map_location="cpu", weights_only={not objects})'
        case "pickle":
            return f"{numpy}, pandas", f"pandas.read_pickle({file})"
        case "joblib":
            return f"{numpy}, joblib", f"joblib.load({file})"
    # HDF5 and MATLAB are left, whose newer files are HDF5 too. The code for h5py also collects `names` for `_saving`.
    if objects.startswith("pandas"):
        return f"{numpy}, pandas", f"pandas.read_hdf({file})"
    return f"{numpy}, h5py", f"h5py.File({file}); names = []; content.visit(names.append)"


def _saving(format_: Format, objects: str, *, target: str) -> str:
    """Return the code that writes `content`. `target` is the code for the path of the new file."""
    if objects.startswith("pandas"):
        return f"content.to_csv({target}, index=False)"
    if objects.startswith(("torch.utils.data", "torchvision.datasets")):
        return f"np.savez({target}, x=[np.asarray(x) for x, _ in content], y=[np.asarray(y) for _, y in content])"
    if format_ in ("HDF5", "MATLAB"):
        # `_loading` has listed the names. MATLAB stores the axes in reverse order.
        axes = ".T" if format_ == "MATLAB" else ""
        arrays = f'np.array(list(content[n])){axes} for n in names if getattr(content[n], "shape", ())'
        return f"np.savez({target}, **{{n: {arrays}}})"
    # The content is a dictionary, a pair or a single array. Each array may be sparse, or consist of Python objects.
    # In the code, arrays without names are called x and y, scalars are skipped, and `b` is the entry `a` as an array.
    pair = 'zip("xy", [content] if hasattr(content, "shape") else content)'
    arrays = f'(content.items() if hasattr(content, "items") else {pair}) if np.ndim(a) for b in [np.asarray(a)]'
    plain = 'a.toarray() if hasattr(a, "toarray") else b.tolist() if b.dtype == object else b'
    return f"np.savez({target}, **{{str(name): np.array({plain}) for name, a in {arrays}}})"
