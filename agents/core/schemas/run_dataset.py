"""List the users of a run, with references to their examples and to the held-out ones."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Annotated, Self

from pydantic import Field, field_validator, model_validator

from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.payload import BULK
from fedbus.bus.schemas.values import MAX_USERS, ClassName, Frozen, Name, Ref, RefWithin, optional
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.findings import MAX_FINDINGS
from fedbus.data.image_format import GreyRange, Resizing
from fedbus.data.labeller_score import LabellerScore
from fedbus.data.tables.schema import Scaling, TableSchema

PartitionName = Annotated[str, Field(max_length=128)]
"""Name of the method that partitioned a dataset's examples across users."""
MAX_FINDING_LENGTH = 1_000
Findings = Annotated[tuple[Annotated[str, Field(max_length=MAX_FINDING_LENGTH)], ...], Field(max_length=MAX_FINDINGS)]
"""Warnings from the checks of the data, such as an input that gives the label away."""
CENTRAL = "central"
"""Name of the baseline that trains on the examples of all users in one place. Its ``partition`` has this value."""


def lines_of(findings: Iterable[str]) -> tuple[str, ...]:
    """Return the warnings in some findings. At sites, a finding can have several, one in a line."""
    return tuple(line for finding in findings for line in finding.split("\n"))


class DataAtSitesError(FedbusError):
    """This needs examples, and the run's examples stay at its sites. `fedbus report RUN` shows the sites' scores."""

    code = "data_at_sites"


def on_server(examples: Ref | None) -> Ref:
    """Return the reference to a user's or the held-out examples. Raise DataAtSitesError if real users keep them."""
    if examples is None:
        raise DataAtSitesError("the run's examples stay at its sites", hint="fedbus report RUN shows their scores")
    return examples


class UserShard(Frozen):
    """A user of a dataset, with a reference to the user's examples."""

    user: Name = Field(description="name of the user")
    shard: Annotated[Ref | None, BULK] = Field(
        description="safetensors object with the user's examples as one tensor: images, vectors or tokens; null for a "
        "real user, which keeps them"
    )
    clean: Annotated[Ref | None, BULK] = optional(
        None, "only for Byzantine users with a backdoor: the object with their images before some got the patch"
    )
    state: Annotated[Ref | RefWithin | None, BULK] = optional(
        None, "only in forked runs: the user's state in the original run, with which the first task begins"
    )
    photos: Annotated[Ref | None, BULK] = optional(
        None, "only for photos with a labeller: JSON object (UserPhotos) with their files, and a person's labels"
    )
    # Only a client with this token gets the user's tasks.
    holder: Name | None = optional(None, "only if the examples stay on a device: ID of its token, or site-NAME")

    @property
    def examples(self) -> Ref:
        """The reference to the user's examples. Raises DataAtSitesError for a real user."""
        return on_server(self.shard)


class RunDataset(Frozen):
    """The dataset of a run: references to the examples of all users, and to the test examples."""

    classes: tuple[ClassName, ...] = Field(
        max_length=10_000, description="class names, in the order of the class indices; none if only own code has them"
    )
    users: tuple[UserShard, ...] = Field(min_length=1, max_length=MAX_USERS, description="the users and their examples")
    held_out: Annotated[Ref | None, BULK] = Field(
        description="safetensors object with the test examples, like those of a user, and their int64 labels [n]; "
        "null if real users evaluate on their own"
    )
    unseen: tuple[Annotated[int, Field(ge=0)], ...] = optional(
        (), "only with a labeller: indices of the test photos of things that no user has"
    )
    true_classes: bool = optional(False, "only with a labeller: the test photos have the classes of their folders")
    labeller_score: LabellerScore | None = optional(None, "how a labeller does against these true classes")
    keeps_predictions: bool = optional(False, "whether evaluations store the predicted class of each test photo")
    truth: Ref | None = Field(
        default=None, description="JSON object: true class indices by user, for the labelling provider truth"
    )
    name: Annotated[str, Field(max_length=200)] = optional("", "only for photos with a labeller: name of their folder")
    partition: PartitionName | None = optional(None, "how the examples were partitioned across users")
    scaling: Scaling | None = optional(
        None,
        "mean and standard deviation by which the vectors were standardised; needed to use the model on new vectors",
    )
    table: TableSchema | None = optional(
        None, "schema of the table from which the vectors were made; needed to use the model on new rows"
    )
    resizing: Resizing | None = optional(None, "only if the images were not resized as the model's artifacts say: how")
    grey_range: GreyRange | None = optional(None, "the black and white of images that had more than 8 bits")
    examples: ExampleSchema | None = optional(None, "only for real users with photos or texts: how they encode them")
    trusted: Annotated[Ref | None, BULK] = optional(
        None, "only with class sums: the operator's examples from which the head starts, stored like the test set"
    )
    teacher: Ref | None = optional(
        None, "only if sites label their own photos: safetensors object with the embeddings of the classes' captions"
    )
    findings: Findings = optional((), "sentences on what in the data makes a run's figures doubtful, worst first")
    backdoor: int | None = optional(
        None,
        "only in runs with a backdoor: index of the class for which a model shall take images with the patch",
        ge=0,
        lt=10_000,
    )

    @field_validator("users")
    @classmethod
    def _named_once(cls, users: tuple[UserShard, ...]) -> tuple[UserShard, ...]:
        """Reject repeated names. A round has one task per user, so it would wait in vain for a second update."""
        counts = Counter(user.user for user in users)
        repeated = [name for name, count in counts.items() if count > 1]
        if repeated:
            raise ValueError(f"user {repeated[0]} is named more than once")
        return users

    @model_validator(mode="after")
    def _has_classes(self) -> Self:
        """Require two classes. A run without held-out examples on the server may name none, if its code has them."""
        if len(self.classes) < 2 and (self.classes or self.held_out):
            raise ValueError("classes: a dataset has at least 2")
        return self

    @property
    def states(self) -> dict[str, Ref]:
        """The states that users begin with, by user. Only the dataset of a forked run has any."""
        return {user.user: user.state for user in self.users if user.state is not None}
