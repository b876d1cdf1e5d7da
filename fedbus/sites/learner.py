"""Define the interface of a site's learners, and their inputs. ``learners/`` chooses their class."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.real_users import Problem, ScoreSums, UserSums
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Ref

if TYPE_CHECKING:
    from fedbus.artifacts.code_manifest import AnyManifest
    from fedbus.sites.records.budget import RowBudget
    from fedbus.sites.records.file_versions import ParsedTables

Vector = NDArray[np.float32]
"""The trainable parameters. The learner of a fit takes JSON as its model instead."""


class SiteProblemError(FedbusError):
    """A site cannot take part in a run. Correct what the message names, and start `fedbus site join` again.

    The message stays at the site. The coordinator learns only the kind of the problem.

    Attributes:
        column: the column of the run's schema that has the problem. It leaves the site too.
    """

    code = "site_problem"

    def __init__(self, problem: Problem, message: str, *, hint: str = "", column: str = "") -> None:
        super().__init__(message, hint=hint)
        self.problem = problem
        self.column = column


@contextmanager
def parsing(message: str) -> Iterator[None]:
    """Turn the error for an invalid document of the coordinator into a SiteProblemError that begins with a message."""
    try:
        yield
    except ValidationError as error:
        raise SiteProblemError("failed", f"{message}: {describe_error(error)}") from None


@dataclass(frozen=True)
class SiteSetup:
    """The choices of a site.

    Attributes:
        held_out: its data for evaluation. By default, it holds out a fifth of ``data``.
        without: columns that it neither describes nor trains on.
        code: its own code: a Python file, or ``flower:FOLDER``.
        python: the interpreter of that code. By default, that of fedbus.
        min_count: fewest persons behind a number that it sends, or a value that it trains on. Scores need twice as
            many, because they are sent for each half of the held-out examples.
        shares_min_count: whether that minimum may apply to the total of a masked fit instead.
        keeps_scores: whether it sends no scores at all.
        node_config: values for ``context.node_config`` of a Flower app. An empty text removes a default.
        secret: goes into every seed of its own code, so that the coordinator cannot compute the code's random numbers.
            A simulated site has none.
        allowed: columns that it describes and trains on although they look like ids or free text.
        mapping: the rules of ``--map``, which rename columns and values. ``without`` has the original names of
            columns, and ``allowed`` the new ones.
        budget: its privacy budget for each row. With one, everything that it sends has noise.
        parsed: keeps its tables between readings. A simulated site reads them only once, and has none.
    """

    data: Path
    held_out: Path | None = None
    without: tuple[str, ...] = ()
    code: str | None = None
    python: Path | None = None
    min_count: int = MIN_COUNT
    keeps_scores: bool = False
    node_config: Mapping[str, bool | int | float | str] = field(default_factory=dict, hash=False)
    secret: bytes = field(default=b"", repr=False)
    allowed: tuple[str, ...] = ()
    mapping: tuple[str, ...] = ()
    budget: RowBudget | None = None
    shares_min_count: bool = False
    parsed: ParsedTables | None = field(default=None, compare=False, repr=False)

    def shares_min_count_in(self, config: RunConfig) -> bool:
        """Return whether the site has agreed that this run's minimum for the total replaces its own."""
        return self.shares_min_count and (config.share_min_count or 0) >= self.min_count

    def minimum_of_scores(self, run: SiteRun) -> int:
        """Return the smallest count that a table of scores may have. Scores have no masks, so it is never shared."""
        return 1 if run.has_approved_small_cells or self.keeps_scores else self.min_count


@dataclass(frozen=True)
class SiteRun:
    """A run as one of its sites sees it.

    Attributes:
        folder: a private folder for this site and run. It survives a restart, and is deleted after the run.
        file_of: returns a local file with an object of the run. It can wait for a download.
        check: raises an error if the site stops. Slow work calls it at least every second.
        split_file: records how the site divides its examples, also for later runs. A simulated site has none.
        has_approved_small_cells: whether the operator has waived ``--min-count`` for this run's scores, and for its
            sums if it is a fit.
        is_approved: whether the operator has approved the run, with or without its small cells.
        site_folder: contains the site's records of earlier runs. A simulated site has none.
    """

    site: str
    started: RunStarted
    dataset: RunDataset
    manifest: AnyManifest
    folder: Path
    file_of: Callable[[Ref], Path]
    check: Callable[[], None] = lambda: None
    split_file: Path | None = None
    has_approved_small_cells: bool = False
    is_approved: bool = False
    site_folder: Path | None = None

    @property
    def groups_photos(self) -> bool:
        """Whether the site sends class sums of photos, which it computes from the means of groups."""
        takes_photos = isinstance(self.manifest, ArtifactManifest) and isinstance(self.manifest.model, ImageSpec)
        return takes_photos and self.started.config.has_class_sums

    @property
    def own_schema(self) -> Path:
        """The file with the run's description of the columns, in the site's own way of writing numbers and dates.

        It exists once fedbus has read the site's table.
        """
        return self.folder / "own-schema.json"

    @property
    def own_grey_range(self) -> Path:
        """The file with the `GreyRange` of the site's images. It exists only if they have more than 8 bits."""
        return self.folder / "own-grey-range.json"

    @property
    def own_values(self) -> Path:
        """The file with a sentence for the exported model on the values that ``--map`` has replaced, if any."""
        return self.folder / "own-values.txt"

    @property
    def own_findings(self) -> Path:
        """The file with the data checks' warnings that make the site's scores doubtful. It never leaves the site."""
        return self.folder / "own-findings.txt"


@dataclass(frozen=True)
class LocalTask:
    """One call of a learner.

    Attributes:
        spec: the settings of the round. The base model is evaluated as round 0.
        check: raises an error if the result is not needed any more. Slow work calls it at least every second.
        state: what the site's previous training returned. With ``spec.has_control``, as in SCAFFOLD, it is the site's
            control variate as raw float32.
        control: the server's control variate, unless it is all zeros.
        is_alone: whether it is for the model that the site trains on its data only, for comparison. Such a call must
            not affect the run's model.
    """

    spec: TaskSpec
    seed: int
    check: Callable[[], None]
    state: bytes | None = None
    control: Vector | None = None
    is_alone: bool = False


class Trained(NamedTuple):
    """The result of a training. ``delta`` is the trained parameters minus those that the learner got.

    A model that the coordinator solves from sums has an empty delta, and ``sums`` as fixed-point integers.
    """

    delta: Vector
    examples: int
    state: bytes | None = None
    metrics: ScoreSums | None = None
    sums: NDArray[np.int64] | None = None


def mapped_vector(file: Path) -> Vector:
    """Return the float32 values in a file, without reading them into memory."""
    return np.memmap(file, "<f4", "r")


class SiteLearner[Model: (Vector, bytes)](Protocol):
    """Trains and evaluates on a site's data. One thread at a time calls it. A model can be read-only.

    A result depends only on the arguments, and not on earlier calls. All methods can raise ``SiteProblemError``.
    """

    sizes: tuple[int | None, int | None]
    """The numbers of training examples and of held-out ones, as far as they are known beforehand."""

    def read(self, file: Path, /) -> Model:
        """Return the model in a file."""

    def train(self, model: Model, /, task: LocalTask) -> Trained:
        """Train on all training examples."""

    def evaluate(self, model: Model, /, task: LocalTask) -> UserSums | Problem:
        """Return the sums of the scores on the held-out examples, or the code of the reason why there are none.

        For example, ``too_few`` means too few examples, and ``no_evaluate`` means that own code lacks that function.
        """

    def save(self, model: Model, /, folder: Path) -> None:
        """Add files in the learner's own format, if it has one, to the folder of the exported model."""
        return

    def close(self) -> None:
        """End its processes, if it has any."""
        return
