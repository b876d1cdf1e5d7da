"""Write the command that converts a file that fedbus cannot read into one that it can."""

from __future__ import annotations

import json
import shlex
from pathlib import Path


def conversion(path: Path, format_: str, objects: str = "") -> str:
    """Return a hint with three statements of Python that write an NPZ file, or a CSV file for a data frame.

    They form one shell command, because errors are printed as one line.

    Args:
        path: the file to convert.
        format_: its format, from `fedbus.data.array_files.array_format`.
        objects: the class of its content, such as "pandas.DataFrame", if only code can restore it.
    """
    file, is_frame = json.dumps(str(path), ensure_ascii=False), objects.startswith("pandas")
    out = f"{path.name.partition('.')[0]}-converted.{'csv' if is_frame else 'npz'}"
    target = json.dumps(out, ensure_ascii=False)
    arrays = '(content.items() if hasattr(content, "items") else zip("xy", content))'
    save = f"np.savez({target}, **{{name: np.array(list(a)) for name, a in {arrays} if np.ndim(a)}})"
    match format_:
        case "NPZ":
            imported, load = "", f"np.load({file}, allow_pickle=True)"
        case "NPY":
            imported, load = "", f"np.load({file}, allow_pickle=True).tolist()"
        case "PyTorch":
            imported, load = ", torch", f'torch.load({file}, map_location="cpu", weights_only={not objects})'
        case "pickle":
            imported, load = ", pandas", f"pandas.read_pickle({file})"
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
        save = f"np.savez({target}, x=[np.asarray(x) for x, _ in content], y=[int(y) for _, y in content])"
    program = f"import numpy as np{imported}; content = {load}; {save}"
    return f"write {out} with this command, and prepare that file: python -c {shlex.quote(program)}"
