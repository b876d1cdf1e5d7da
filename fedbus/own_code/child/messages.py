"""Define the messages between fedbus (the parent) and the child process that runs a user's own code.

The parent sends one ``Call`` at a time, and the child replies with ``Succeeded`` or with a ``Failure``. Each call names
the type of its result, as in ``Call[Loaded]``, so mypy checks both ends. A site sends ``Import``, then ``Load`` or
``Take``, and then ``Train`` and ``Evaluate`` in each round. A simulation serves all its users with one child, and sends
``Select`` to switch between them.

Both ends import this file from the same installation, so the messages have no version.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypeVar

from .wire import Message

if TYPE_CHECKING:
    # Python 3.9 cannot evaluate `|` between types.
    import numpy as np
    from numpy.typing import NDArray

    Vector = NDArray[np.float32]
    Params = Mapping[str, bool | int | float | str]
    Metrics = dict[str, float | list[float]]

ResultT = TypeVar("ResultT", bound=Message)


# Parts of other messages


@dataclass
class Seeds(Message):
    """The seed of a call. A real site adds ``entropy``, a long secret number that seeds the global generators.

    ``seed`` has only 32 bits, so an attacker could guess it and predict the random numbers that depend on it alone.
    """

    seed: int = 0
    entropy: int | None = None


@dataclass
class Layout(Message):
    """The shape and numpy type of each named tensor, in the order in which the vector of parameters contains them."""

    shapes: dict[str, tuple[int, ...]] = field(default_factory=dict)
    dtypes: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        # JSON delivers tuples as lists.
        self.shapes = {name: tuple(shape) for name, shape in self.shapes.items()}


@dataclass
class RunFacts(Message):
    """The values that all calls for one site share. They are empty if the code is imported outside of a run.

    Attributes:
        site: the name of the site, or of the simulated user.
        sites: the sorted names of all of them.
        params: the values of ``--param``.
    """

    site: str = ""
    sites: list[str] = field(default_factory=list)
    params: Params = field(default_factory=dict)
    layout: Layout = field(default_factory=Layout)


# Results


class Done(Message):
    """The result of a call that returns nothing."""


@dataclass
class Described(Message):
    """Whether the code can read a separate file of held-out examples."""

    reads_held_out: bool


@dataclass
class FirstModel(Message):
    """The model that a run starts from."""

    parameters: Vector
    layout: Layout


@dataclass
class Loaded(Message):
    """The numbers of examples. They are None for a Flower app, which reports them only with its results."""

    training: int | None
    held_out: int | None


@dataclass
class Selected(Message):
    """The result of the selected user's earlier ``Load``, or None if there was none."""

    loaded: Loaded | None


@dataclass
class Measured(Message):
    """The metrics of an evaluation or of a training.

    Attributes:
        metrics: a mean or a list of means for each name. It is empty if a Flower app does not evaluate.
        examples: the number of examples that a Flower app reports. It is 0 for a file, where ``Loaded`` has it.
        loader_rows: the rows of a DataLoader whose length the app has taken, if that length equals ``examples``. The
            app has then probably reported its batches in place of its examples, and the parent warns of that.
    """

    metrics: Metrics
    examples: int = 0
    loader_rows: int | None = None


@dataclass
class TrainedModel(Message):
    """The parameters after a training, and any state to keep: float32 from a file, or bytes from a Flower app."""

    parameters: Vector
    state: Vector | NDArray[np.uint8] | None
    measured: Measured


# Calls


class Call(Message, Generic[ResultT]):
    """A request of the parent. Error messages refer to it by its ``name``."""

    name: ClassVar[str]


@dataclass
class SeededCall(Call[ResultT]):
    """A call during which the user's code may draw random numbers. All other calls get the seed 0."""

    seeds: Seeds


@dataclass
class Confine(Call[Done]):
    """Refuse all later writes outside of a folder. This comes before ``Import``."""

    name = "confine"
    folder: str


@dataclass
class Import(SeededCall[Done]):
    """Import the user's code.

    Attributes:
        folder: goes to the front of the module path.
        sources: the bytes of each file as Latin-1 text, by absolute path. Without ``app``, the first one is imported.
        app: the ``module:attribute`` of a Flower app, or an empty text.
        app_config: the run config in that app's pyproject.toml.
    """

    name = "import"
    folder: str
    sources: dict[str, str]
    app: str
    app_config: Params
    run: RunFacts


@dataclass
class Select(Call[Selected]):
    """Direct the following calls to a simulated user. A ``layout`` replaces the one of ``Import``."""

    name = "select"
    user: str
    layout: Layout | None = None


class Describe(Call[Described]):
    """Ask whether the code's ``load`` accepts a separate file of held-out examples."""

    name = "describe"


class Initial(SeededCall[FirstModel]):
    """Call the file's ``initial``."""

    name = "initial"


@dataclass
class ReadStateDict(Call[FirstModel]):
    """Read a file of ``torch.save`` with the user's torch. This needs no ``Import``."""

    name = "torch.load"
    path: str


@dataclass
class Load(SeededCall[Loaded]):
    """Let the code read its data from absolute paths. Only a Flower app gets ``node_config``."""

    name = "load"
    data: str
    held_out: str | None = None
    node_config: Params = field(default_factory=dict)


@dataclass
class Take(Call[Loaded]):
    """Keep the examples that fedbus has read for a file without ``load``. An unlabelled example has the label None."""

    name = "take"
    training: NDArray[Any]
    training_labels: list[int | None]
    held_out: NDArray[Any]
    held_out_labels: list[int | None]


@dataclass
class TaskCall(SeededCall[ResultT]):
    """The arguments that a training and an evaluation share.

    Attributes:
        state: the bytes of the state that the site's previous training returned.
        control: the server's control variate with SCAFFOLD, unless it is all zeros.
        has_control: whether the strategy is SCAFFOLD, so that a training must return a control variate as its state.
    """

    parameters: Vector
    round: int
    learning_rate: float
    state: NDArray[np.uint8] | None
    control: Vector | None = None
    has_control: bool = False


class Train(TaskCall[TrainedModel]):
    """Train on the training examples."""

    name = "train"


class Evaluate(TaskCall[Measured]):
    """Evaluate on the held-out examples."""

    name = "evaluate"


@dataclass
class Save(SeededCall[Done]):
    """Let the file's ``save`` write a model into a folder."""

    name = "save"
    parameters: Vector
    folder: str


# Replies


@dataclass
class Succeeded(Message, Generic[ResultT]):
    """The reply to a call that succeeded, with the CPU seconds that the child spent on it."""

    result: ResultT
    cpu_s: float


@dataclass
class ReturnedWrongResult(Message):
    """The code returned something of the wrong form."""

    message: str
    hint: str


@dataclass
class Raised(Message):
    """The code raised an exception. The parent has special hints for an ImportError and a KeyError."""

    traceback: str
    lacks_package: bool
    lacks_key: bool


@dataclass
class WroteOutside(Message):
    """The code tried to change a file outside of the folder of ``Confine``."""

    path: str


if TYPE_CHECKING:
    Failure = ReturnedWrongResult | Raised | WroteOutside
