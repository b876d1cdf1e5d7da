from __future__ import annotations

import gzip
import json
import pickle
import pickletools
import shlex
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pandas
import pytest
from scipy.io import savemat
from scipy.sparse import csc_array

import fedbus
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import PreparationError, SourceMissingError, TableError
from fedbus.data.formats import arrays as array_files
from fedbus.data.formats.arrays import read_arrays
from fedbus.data.formats.child_process import one_child
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.from_files import prepare_data
from tests.unit.data.packages import hide_package
from tests.unit.data.pictures import picture, save

X = np.random.default_rng(0).integers(0, 256, (12, 32, 32, 3), dtype=np.uint8)
Y = np.arange(12) % 2
PARTS = {"x_train": X[:8], "y_train": Y[:8], "x_test": X[8:], "y_test": Y[8:]}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def _one_child() -> Iterator[None]:
    with one_child():
        yield


def new(name: str) -> Path:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    return Path(name)


def prepared(source: str, held_out: float | None = None, **options: Any) -> list[Any]:
    request = Preparation(Path(source), Path("out"), **options, held_out=held_out)
    return [load_dataset(folder) for folder in prepare_data(request).folders]


def assert_images(datasets: list[Any], *rows: range, names: Any = "01") -> None:
    """Assert that each dataset has exactly these rows of X, with their labels."""
    for dataset, own in zip(datasets, rows, strict=True):
        found = [(dataset.examples[at].tobytes(), entry.label) for at, entry in enumerate(dataset.manifest.entries)]
        assert sorted(found) == sorted((X[row].tobytes(), names[Y[row]]) for row in own)


def as_python_2(content: Any) -> bytes:
    """Return a pickle in which texts and bytes are the strings of Python 2."""
    written = pickle.dumps(content, 3)
    changed = bytearray(written)
    for instruction, _, at in pickletools.genops(written):
        changed[at] = {"SHORT_BINBYTES": 85, "BINBYTES": 84, "BINUNICODE": 84}.get(instruction.name, written[at])
    return bytes(changed).replace(b"numpy._core", b"numpy.core")


def convert(source: str, error: type[Exception] = TableError) -> str:
    """Run the program in the hint for a source, and return the file that it writes."""
    with pytest.raises(error) as caught:
        prepared(source)
    (program,) = shlex.split(caught.value.hint.partition("python -c ")[2])
    exec(program, {})
    return next(Path().glob("*-converted.*")).name


def test_files_that_belong_together_row_by_row_become_one_table() -> None:
    new("har/features.txt").write_text("1 mean\n2 energy\n3 energy\n")
    new("har/activity_labels.txt").write_text("1 WALKING\n2 SITTING\n")
    new("har/README.txt").write_bytes(b"Universit\xe0 di Genova\r\n")
    for part, users in (("train", [1, 1, 2, 2]), ("test", [3, 3])):
        rows = [[-user, at % 2, user * at] for at, user in enumerate(users)]
        np.savetxt(new(f"har/{part}/X_{part}.txt"), rows)
        np.savetxt(new(f"har/{part}/Inertial Signals/body_acc_y_{part}.txt"), rows)
        np.savetxt(f"har/{part}/y_{part}.txt", [1 + row[1] for row in rows], "%d")
        np.savetxt(f"har/{part}/subject_{part}.txt", users, "%d")
    training, held_out = prepared("har", standardise=False)
    assert training.manifest.table.value_names == ("mean", "energy (1)", "energy (2)")
    for dataset, users in ((training, {"1", "2"}), (held_out, {"3"})):
        assert {entry.user for entry in dataset.manifest.entries} == users
        for at, entry in enumerate(dataset.manifest.entries):
            assert dataset.examples[at][:2].tolist() == [-int(entry.user), entry.label == "SITTING"]
    assert prepared("har/train/X_train.txt")[0].manifest.classes == ("WALKING", "SITTING")
    assert sum(map(len, prepared("har", 0.3))) == 6
    Path("har/test/y_test.txt").write_text("1\n2\n1\n")
    with pytest.raises(TableError, match="2 and 3 rows"):
        prepared("har")


@pytest.mark.usefixtures("_one_child")
def test_the_test_arrays_of_an_npz_file_are_held_out() -> None:
    np.savez("keras.npz", **PARTS)
    assert_images(prepared("keras.npz"), range(8), range(8, 12))
    assert_images(prepared("keras.npz", without=["x_test", "y_test"]), range(8))
    assert_images(prepared("keras.npz", label="y_train"), range(8))
    assert list(map(len, prepared("keras.npz", 0.5))) == [6, 6]
    assert fedbus.prepare("keras.npz").summary.held_out == 4
    parts = {"train": slice(6), "val": slice(6, 8), "test": slice(8, 12)}
    images = {f"{part}_images": X[rows] for part, rows in parts.items()}
    np.savez("med.npz", **images, **{f"{part}_labels": Y[rows, None] for part, rows in parts.items()})
    assert_images(prepared("med.npz"), range(6), range(8, 12))


@pytest.mark.usefixtures("_one_child")
def test_each_part_of_an_npz_file_gets_its_class_names() -> None:
    np.savez("named.npz", **PARTS, classes=["cat", "dog"])
    assert [list(part.classes) for part in prepared("named.npz")] == [["cat", "dog"]] * 2


def test_labels_may_be_one_hot_but_an_image_has_only_one() -> None:
    np.savez("hot.npz", x=np.moveaxis(X, -1, 1), y=np.eye(2)[Y])
    assert_images(prepared("hot.npz"), range(12))
    np.savez("chest.npz", x=X, y=np.ones((12, 14)))
    with pytest.raises(TableError, match=r"14 values.*one label"):
        prepared("chest.npz")


@pytest.mark.usefixtures("_one_child")
def test_cifar_is_read_in_both_editions() -> None:
    planes, names = np.moveaxis(X, -1, 1).reshape(12, -1), ["ship", "cat"]
    for name, rows in (("data_batch_1", slice(4)), ("data_batch_2", slice(4, 8)), ("test_batch", slice(8, 12))):
        batch = {"data": planes[rows], "labels": Y[rows].tolist(), "filenames": ["a.png"] * 4}
        new(f"root/cifar-10-batches-py/{name}").write_bytes(as_python_2(batch))
        new(f"bin/{name}.bin").write_bytes(np.c_[Y[rows], planes[rows]].astype(np.uint8).tobytes())
    new("root/cifar-10-batches-py/batches.meta").write_bytes(as_python_2({"label_names": names, "num_vis": 3072}))
    new("bin/batches.meta.txt").write_text("ship\ncat\n\n")
    for source in ("root", "bin"):
        assert_images(prepared(source), range(8), range(8, 12), names=names)
    batch = {"data": planes, "fine_labels": Y.tolist(), "coarse_labels": (1 - Y).tolist()}
    new("root/cifar-100-python/train").write_bytes(as_python_2(batch))
    new("root/cifar-100-python/meta").write_bytes(as_python_2({"fine_label_names": names}))
    assert_images(prepared("root/cifar-100-python"), range(12), names=names)
    assert_images(prepared("root/cifar-100-python", label="coarse_labels"), range(12), names="10")
    with pytest.raises(PreparationError, match="several datasets"):
        prepared("root")


def test_mnist_is_found_in_the_root_folder_of_torchvision() -> None:
    for part, count in (("train", 4), ("t10k", 2)):
        files = {"images-idx3": struct.pack(">4I", 2051, count, 1, 1), "labels-idx1": struct.pack(">2I", 2049, count)}
        for name, header in files.items():
            content = header + b"\0\1" * (count // 2)
            new(f"root/MNIST/raw/{part}-{name}-ubyte").write_bytes(content)
            new(f"root/MNIST/raw/{part}-{name}-ubyte.gz").write_bytes(gzip.compress(content))
    assert list(map(len, prepared("root"))) == [4, 2]


@pytest.mark.usefixtures("_one_child")
def test_arrays_are_read_from_npy_matlab_and_pickle_files() -> None:
    for name, array in PARTS.items():
        np.save(new(f"npy/{name}.npy"), array)
    assert_images(prepared("npy"), range(8), range(8, 12))
    for row in range(12):
        np.save(new(f"classes/{'ab'[Y[row]]}/{row}.npy"), X[row])
    assert_images(prepared("classes"), range(12), names="ab")
    for part in ("train", "test"):
        arrays = {"X": np.moveaxis(PARTS[f"x_{part}"], 0, -1), "y": 10 - 9 * PARTS[f"y_{part}"][:, None]}
        savemat(new(f"svhn/{part}_32x32.mat"), arrays, do_compression=True)
    assert_images(prepared("svhn"), range(8), range(8, 12))
    for protocol in range(2, 6):
        Path("a.pkl.gz").write_bytes(gzip.compress(pickle.dumps(((X[:8], Y[:8]), (X[8:], Y[8:])), protocol)))
        assert_images(prepared("a.pkl.gz"), range(8), range(8, 12))


def test_hdf5_is_read_or_converted(monkeypatch: pytest.MonkeyPatch) -> None:
    h5py = pytest.importorskip("h5py")
    for part in ("train", "test"):
        with h5py.File(new(f"cats/{part}_cats.h5"), "w") as file:
            file.update({f"{part}_set_{name}": PARTS[f"{name}_{part}"] for name in "xy"}, list_classes=[b"no", b"cat"])
    assert_images(prepared("cats"), range(8), range(8, 12), names=["no", "cat"])
    hide_package("h5py", Path.cwd(), monkeypatch)
    converted = convert("cats/train_cats.h5", SourceMissingError)
    assert_images(prepared(converted), range(8), names=["no", "cat"])


@pytest.mark.large
@pytest.mark.usefixtures("_one_child")
def test_tensors_are_read_and_datasets_of_pytorch_are_converted() -> None:
    torch = pytest.importorskip("torch")
    pair = (torch.tensor(X), torch.tensor(Y))
    torch.save(pair, "pair.pt")
    assert_images(prepared("pair.pt"), range(12))
    torch.save(torch.utils.data.TensorDataset(*pair), "dataset.pt")
    assert_images(prepared(convert("dataset.pt")), range(12))


@pytest.mark.usefixtures("_one_child")
def test_pickles_with_transposed_arrays_and_those_of_python_2_are_read() -> None:
    planes = np.ascontiguousarray(np.moveaxis(X, -1, 1))
    Path("a.pkl").write_bytes(pickle.dumps((planes.transpose(0, 2, 3, 1), Y), 5))
    assert_images(prepared("a.pkl"), range(12))
    # Python 2 writes protocol 0 by default, with the bytes of arrays as escapes in a string.
    array = b"cnumpy.core.multiarray\n_reconstruct\n(cnumpy\nndarray\n(I0\ntS'b'\ntR(I1\n(I1\ntcnumpy\ndtype\n"
    state = b"(S'f4'\nI0\nI1\ntR(I3\nS'<'\nNNNI-1\nI-1\nI0\ntbI00\nS'\\x00\\x00\\xc0?'\ntb."
    Path("a.pkl").write_bytes(array + state)
    assert read_arrays(Path("a.pkl"))["x"].tolist() == [1.5]


@pytest.mark.usefixtures("_one_child")
def test_a_file_of_joblib_is_named_and_converted() -> None:
    joblib = pytest.importorskip("joblib")
    for name, compress in (("a.pkl", 0), ("a.pkl", "zlib"), ("a.pkl", "gzip"), ("a.joblib", 0)):
        joblib.dump((X, Y), name, compress)
        with pytest.raises(TableError, match="file of joblib"):
            prepared(name)
    assert_images(prepared(convert("a.pkl")), range(12))


@pytest.mark.usefixtures("_one_child")
def test_hdf5_with_a_user_block_and_matlab_4_are_read() -> None:
    h5py = pytest.importorskip("h5py")
    for size in (512, 8192):
        with h5py.File("a.h5", "w", userblock_size=size) as file:
            file.update(x=X, y=Y)
        assert_images(prepared("a.h5"), range(12))
    savemat("a.mat", {"x": [[1.5, 2], [3, 4]], "y": ["cat", "dog"]}, format="4")
    (dataset,) = prepared("a.mat", standardise=False)
    found = {entry.label: dataset.examples[at].tolist() for at, entry in enumerate(dataset.manifest.entries)}
    assert found == {"cat": [1.5, 2], "dog": [3, 4]}


def test_matlab_7_3_has_cells_texts_and_sparse_matrices() -> None:
    h5py = pytest.importorskip("h5py")
    matrix = csc_array([[0, 1.5], [2, 0], [0, 0]])
    with h5py.File("a.mat", "w", userblock_size=512) as file:

        def write(name: str, value: Any) -> Any:
            if isinstance(value, list):
                cells = [write(f"#refs#/{name}{at}", cell) for at, cell in enumerate(value)]
                kind, array = "cell", np.array([cells], h5py.ref_dtype)
            elif isinstance(value, str):
                kind, array = "char", np.frombuffer(value.encode("utf-16-le"), "<u2")[:, None]
            else:
                kind, array = "double", np.atleast_2d(value).T
            file.create_dataset(name, data=array).attrs["MATLAB_class"] = np.bytes_(kind)
            return file[name].ref

        variables = {"y": ["cat", "Bär", "cat"], "ids": [7, 8, 9], "images": [*X[:3]], "about": ["a", Y], "by": "me"}
        for name, value in variables.items():
            write(name, value)
        sparse = file.create_group("x")
        sparse.update(data=matrix.data, ir=matrix.indices.astype("u8"), jc=matrix.indptr.astype("u8"))
        sparse.attrs.update(MATLAB_class=np.bytes_("double"), MATLAB_sparse=np.uint64(3))
    with open("a.mat", "r+b") as stream:
        stream.write(b"MATLAB 7.3 MAT-file")
    assert {name: array.tolist() for name, array in read_arrays(Path("a.mat")).items()} == {
        "x": [[0, 1.5], [2, 0], [0, 0]],
        "y": ["cat", "Bär", "cat"],
        "ids": [7, 8, 9],
        "images": X[:3].tolist(),
    }


def test_a_pickle_runs_no_code() -> None:
    class Marker:
        def __reduce__(self) -> Any:
            return Path.touch, (Path("ran"),)

    Path("a.pkl").write_bytes(pickle.dumps({"x": Marker()}))
    with pytest.raises(TableError, match=r"has Python objects \(pathlib"):
        prepared("a.pkl")
    assert not Path("ran").exists()


def test_the_command_in_the_hint_converts_python_objects() -> None:
    np.savez("it's.npz", x=X, y=np.array(["a", "b"], object)[Y])
    converted = convert("it's.npz")
    assert_images(prepared(converted), range(12), names="ab")
    Path(converted).unlink()
    pandas.DataFrame({"size": [1.5, 2.5], "label": ["a", "b"]}).to_pickle("frame.pkl")
    assert prepared(convert("frame.pkl"))[0].manifest.classes == ("a", "b")


@pytest.mark.parametrize("name", ["a.npz", "a.pkl.gz", "a.mat", "repeated.pkl", "texts.pkl"])
def test_a_file_that_unpacks_to_far_too_much_is_refused(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(array_files, "HARMLESS_BYTES", 1_000_000)
    arrays = {"x": np.zeros((2, 200_000)), "y": Y[:2]}
    np.savez_compressed("a.npz", **arrays)
    savemat("a.mat", arrays, do_compression=True)
    Path("a.pkl.gz").write_bytes(gzip.compress(pickle.dumps(arrays)))
    Path("repeated.pkl").write_bytes(pickle.dumps({"x": [[[[0] * 100] * 100] * 100] * 100}))
    Path("texts.pkl").write_bytes(pickle.dumps({"x": ["a" * 2_000] * 2_000}))
    with pytest.raises(TableError, match=r"unpack.*more than"):
        array_files._read(Path(name))


def test_folders_of_images_for_training_and_test_stay_apart() -> None:
    for at, folder in enumerate(["seg_train/cat", "seg_train/dog", "seg_train/dog", "seg_test/cat"]):
        save(picture(at), Path("photos", folder, f"{at}.png"))
    assert list(map(len, prepared("photos"))) == [3, 1]
    assert list(map(len, prepared("photos", 0.5))) == [2, 2]


def test_a_test_table_without_labels_is_not_held_out() -> None:
    for name, text in {"train": "a,label\n1,x\n2,y\n3,x\n", "test": "a\n1\n", "valid": "a,label\n1,x\n2,y\n"}.items():
        new(f"contest/{name}.csv").write_text(text)
    assert list(map(len, prepared("contest"))) == [3, 2]


@pytest.mark.parametrize(
    ("format_", "name", "content"),
    [
        ("YOLO", "labels/1.txt", "0 0.5 0.5 0.2 0.3\n"),
        ("VOC", "Annotations/1.xml", "<annotation><object><bndbox></bndbox></object></annotation>"),
        (
            "COCO",
            "a/b.json",
            json.dumps({"images": [], "annotations": [{"image_id": 1, "bbox": []}], "categories": []}),
        ),
    ],
)
def test_boxes_are_refused(format_: str, name: str, content: str) -> None:
    save(picture(1), Path("set/images/1.png"))
    new(f"set/{name}").write_text(content)
    with pytest.raises(PreparationError, match=f"of {format_}.*whole images"):
        prepared("set")
    assert len(prepared("set/images")[0]) == 1
