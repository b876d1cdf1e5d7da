"""``RunConfig``: the settings that belong to no table, the tables, and what follows from them."""

from __future__ import annotations

import math
from typing import Annotated, Literal, Self, get_args

from pydantic import AfterValidator, field_validator, model_validator

from fedbus.agents.core.schemas import run_kinds
from fedbus.agents.core.schemas.attacks import NO_ATTACK, AttackKind, AttackSpec
from fedbus.agents.core.schemas.corrections import SHORTCUTS
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION, MAX_CRITERION, Criterion, normal_spelling
from fedbus.agents.core.schemas.fits import MAX_ROW_EPSILON, MIN_ROW_EPSILON, PLAN, SUMS, FitName, RunFit
from fedbus.agents.core.schemas.protection import DEFAULT_CLIP_NORM, MASKED, ProtectionSpec, switched
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT
from fedbus.agents.core.schemas.run_config.closing import AsynchronousSpec, QuorumSpec
from fedbus.agents.core.schemas.run_config.labelling import LabellingSpec
from fedbus.agents.core.schemas.run_config.training import DEFAULT_BATCH_SIZE, Select, Steps, TrainingSpec
from fedbus.agents.core.schemas.setting import setting
from fedbus.agents.core.schemas.site_limits import MAX_SHARED_MIN_COUNT, MAX_SITES
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND, SURVIVED_FAILURES, VisitorSpec
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE, OWN_CODE
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, MAX_SIMULATED_USERS, Frozen, Name, Sha256, SiteName
from fedbus.data.wording import number_of

NormAction = Literal["refuse", "clip"]
Conflict = tuple[str, str]
"""Why settings cannot work together, and what to do."""
MAX_ROUNDS = 10_000
"""Most rounds of a run that has a last round."""
SCAFFOLD = "scaffold"
"""Name of the strategy that gives clients a control variate."""
MAX_PARAMS = 64
"""Most values that a run passes to own code."""
CriterionText = Annotated[str, AfterValidator(normal_spelling)]
_NEVER = {0: None, "0": None}
"""How users switch off a setting that is a number."""
_NEEDS_FILES = "a run at sites starts from a schema or from code, which are files"


def noun_for_examples(kind: str) -> str:
    """Return the noun for the examples of a task type, in texts for users."""
    return "images" if kind == DEFAULT_TASK_TYPE else "examples"


class RunConfig(Frozen):
    """All settings of a run. Runs with the same settings, data and artifacts can give the same model, bit for bit.

    For this, every round has to wait for all updates. With a smaller quorum, the model depends on which updates come
    first. All clients also need the same engine, one thread and the same kind of CPU.
    """

    seed: int = setting(
        0,
        "Random seed. The same seed gives the same model, unless a quorum closes rounds early.",
        ge=0,
        lt=2**32,
        is_main=True,
        always_stored=True,
    )
    rounds: int = setting(
        10,
        "Number of rounds. Each round aggregates updates into a new model.",
        ge=1,
        le=NO_LAST_ROUND,
        first_screen=4,
        is_main=True,
        always_stored=True,
    )
    users: int = setting(
        100,
        "Number of users, each with their own examples.",
        ge=1,
        le=MAX_SIMULATED_USERS,
        first_screen=1,
        is_main=True,
        always_stored=True,
    )
    images_per_user: int = setting(
        20,
        "Examples per user. With unequal sizes it is the average, with the partition by-user or with visitors "
        "the maximum.",
        ge=1,
        le=MAX_EXAMPLES_PER_USER,
        name="examples_per_user",
        option="--examples",
        first_screen=2,
        is_main=True,
        always_stored=True,
    )
    fraction: float = setting(1.0, "Fraction of the users that each round selects.", gt=0, le=1, always_stored=True)
    quorum: QuorumSpec = setting(
        QuorumSpec(), "Conditions under which a round closes.", group="Quorum", always_stored=True
    )
    labelling: LabellingSpec = setting(LabellingSpec(), "Source of the labels.", group="Labels", always_stored=True)
    training: TrainingSpec = setting(..., "Settings of the training on a client.", group="Training")
    kind: Name = setting(
        DEFAULT_TASK_TYPE,
        f"Task type: {DEFAULT_TASK_TYPE}, or another one of agents/core/learning/task_types.",
        default_text="that of the artifacts",
        group="Data and model",
        why_no_option="the artifacts determine it",
    )
    strategy: str = setting(
        "fedavg",
        "Aggregation strategy, which combines updates into a model. fedavg averages them. A new head "
        "on a frozen backbone gets class-sums instead, unless other settings need training steps.",
        metavar="NAME|MODULE:CLASS",
        max_length=128,
        group="Aggregation",
        first_screen=5,
        is_main=True,
        always_stored=True,
    )
    strategy_settings: dict[str, bool | int | float | str] = setting(
        {},
        "Settings of the strategy. The others keep their defaults.",
        max_length=64,
        group="Aggregation",
        option="--strategy-set",
        metavar="NAME=VALUE",
        label="Strategy settings",
    )
    max_update_norm: float | None = setting(
        None,
        f"Largest allowed L2 norm of an update. With secure aggregation, clients clip to it, and its "
        f"default is {DEFAULT_CLIP_NORM:g}.",
        gt=0,
        group="Aggregation",
        always_stored=True,
    )
    over_norm: NormAction = setting(
        "refuse",
        "Treatment of updates above the largest allowed norm: reject, or clip (scale down to that norm).",
        group="Aggregation",
        name="norm_action",
        spellings={"reject": "refuse"},
        always_stored=True,
    )
    clip_to_median: float | None = setting(
        None,
        "Scale down updates whose L2 norm exceeds this multiple of the round's median. Use 1.5 if you do not trust "
        "all clients. 0: never.",
        gt=0,
        group="Aggregation",
        spellings=_NEVER,
    )
    asynchronous: AsynchronousSpec | None = setting(
        None, "Settings of an asynchronous run. Without them, each round waits for its own tasks.", group="Asynchronous"
    )
    held_back: float = setting(
        0.0,
        "Fraction of each user's examples that becomes its local test set, and is not trained on.",
        ge=0,
        lt=1,
        group="Experiments",
    )
    attack: AttackSpec | None = setting(
        None,
        f"Let some users attack the run, to test defences: {', '.join(get_args(AttackKind))}. Settings follow the "
        "name, as in sign-flip,users=0.3: users (their fraction), strength, target, seed.",
        group="Experiments",
        metavar="KIND,SETTING=VALUE…",
        spellings={NO_ATTACK: None},
    )
    equal_weights: bool = setting(
        False,
        "Give every update the same weight, instead of its number of examples. Secure aggregation always does.",
        group="Aggregation",
    )
    protection: ProtectionSpec | None = setting(
        None,
        "Secure aggregation and differential privacy. Without them, the server sees every update.",
        group="Privacy",
    )
    best_by: CriterionText = setting(
        DEFAULT_CRITERION,
        "Criterion for the best round and for stopping early: accuracy (R² in a regression), loss, or the mean over "
        "the classes of precision, recall, f1 or auc. Add a class to count only that one, as in recall:fraud. "
        "For any mean that own code returns, write max:NAME or min:NAME. auto is AUC minus loss, and the default "
        "if the server's training data have imbalanced classes.",
        max_length=MAX_CRITERION,
        metavar="MEASURE[:CLASS]",
    )
    stop_after: int | None = setting(
        None,
        "Complete the run after this many rounds without a better value of the criterion. 0: never.",
        ge=1,
        le=10_000,
        spellings=_NEVER,
    )
    stop_at: float | None = setting(
        None,
        "Complete the run when the criterion reaches this value, such as 0.8 for an accuracy of 80 %. 0: never.",
        gt=0,
        spellings=_NEVER,
    )
    sites: tuple[SiteName, ...] = setting(
        (),
        "Train at these invited sites, which keep their data: all, or names with commas between them.",
        max_length=MAX_SITES,
        metavar="NAMES",
        is_main=True,
        group="Sites",
        why_no_form=_NEEDS_FILES,
    )
    code_digest: Sha256 | None = setting(
        None,
        "SHA-256 of the code that trains. A site with other code refuses the run.",
        group="Own code",
        why_no_option="the file of the code determines it",
    )
    params: dict[str, bool | int | float | str] = setting(
        {},
        "Values for own code, which gets them as task.params.",
        max_length=MAX_PARAMS,
        option="--param",
        metavar="NAME=VALUE",
        group="Own code",
        why_no_form=_NEEDS_FILES,
    )
    skip_alone: bool = setting(
        False,
        "Sites train no local-only baseline. That halves their work.",
        group="Sites",
        why_no_form=_NEEDS_FILES,
    )
    visitors: VisitorSpec | None = setting(None, "Settings of a run that learns from visitors.", group="Visitors")
    fit: RunFit | None = setting(
        None,
        "What the run solves from sums: linear, additive or an analysis plan. Otherwise it averages trained weights.",
        group="Data and model",
        why_no_option="the model determines it",
    )
    row_epsilon: float | None = setting(
        None,
        "Differential privacy for a linear or additive model: sites spend this ε of their budget for each row.",
        ge=MIN_ROW_EPSILON,
        le=MAX_ROW_EPSILON,
        default_text="none; required if a site has a budget",
        group="Sites",
        why_no_form=_NEEDS_FILES,
    )
    share_noise: int | None = setting(
        None,
        "With secure aggregation, up to this many sites add its noise together.",
        ge=1,
        le=MAX_SITES,
        default_text="as many as all sites with a budget have agreed to",
        group="Sites",
        why_no_form=_NEEDS_FILES,
    )
    share_min_count: int | None = setting(
        None,
        "With secure aggregation, this minimum of rows applies to the total of an analysis plan or fit. It replaces "
        "the own minimum of each site that has agreed to that.",
        ge=2,
        le=MAX_SHARED_MIN_COUNT,
        group="Sites",
        why_no_form=_NEEDS_FILES,
    )
    outlier_factor: float | None = setting(
        None,
        "A round leaves out updates whose L2 norm exceeds this multiple of its usual norm. 0: never.",
        ge=0,
        default_text="2, in rounds of at least 5 updates, or 10 at sites and with own code",
        group="Aggregation",
        why_no_option="`max_update_norm` and `clip_to_median` replace this limit",
    )
    earlier_norm: float | None = setting(
        None,
        "The largest usual norm of the run that this one continues, divided by its learning rate.",
        gt=0,
        group="Aggregation",
        why_no_option="the earlier run determines it",
    )

    _switch_protection = field_validator("protection", mode="before")(switched)

    @model_validator(mode="after")
    def _has_last_round(self) -> Self:
        """Limit the rounds. Only a run with visitors may have ``NO_LAST_ROUND``, which stands for endless."""
        if self.rounds > MAX_ROUNDS and not (self.visitors and self.is_endless):
            raise ValueError(f"rounds: it must be at most {MAX_ROUNDS}")
        return self

    @field_validator("params", mode="before")
    @classmethod
    def _plain_values(cls, params: object) -> object:
        """Convert numpy's scalars to Python's, and the texts "True" and "False" to booleans.

        Otherwise, an integer of numpy would become a float, and the text "False" would be true in the user's code.
        """
        if not isinstance(params, dict):
            return params
        if len(params) > MAX_PARAMS:
            raise ValueError(
                f"a run has at most {MAX_PARAMS} values for its code, and not {len(params)}; keep the constant ones "
                "in the code, or in the config of a Flower app"
            )
        plain = {name: value.tolist() if hasattr(value, "tolist") else value for name, value in params.items()}
        for name, value in plain.items():
            if not isinstance(value, bool | int | float | str):
                remedy = 'write a list as a text, such as "8,4", or under [grid] to sweep over its values'
                raise ValueError(f"{name} is a number, true, false or a text; {remedy}")
        truth_values = {"True": True, "False": False}
        return {name: truth_values.get(value, value) for name, value in plain.items()}

    @field_validator("attack", mode="before")
    @classmethod
    def _none_by_name(cls, attack: object) -> object:
        """Accept the text ``none`` for no attack, so that a sweep can list it beside attacks."""
        return None if attack == NO_ATTACK else attack

    @property
    def criterion(self) -> Criterion:
        """The criterion that ``best_by`` names."""
        return Criterion.parse(self.best_by)

    @property
    def population(self) -> run_kinds.PopulationTraits:
        """Whose examples the run learns from."""
        if self.visitors:
            return run_kinds.populations()["visitors"]
        return run_kinds.populations()["sites" if self.sites else "simulated"]

    @property
    def learning(self) -> run_kinds.LearningTraits:
        """How the run makes its models. ``check_settings`` refuses settings that ask for several ways."""
        learnings = run_kinds.learnings()
        if self.fit:
            return learnings["plan" if self.is_study else "fit"]
        return run_kinds.learning_with(self.strategy) or learnings["own-code" if self.code_digest else "engine"]

    @property
    def allows_revisions(self) -> bool:
        """Whether a user can replace its update within a round, and ``RoundStarted.without`` can remove it later."""
        return self.population.takes_places and self.learning.accumulates

    @property
    def max_own_examples(self) -> int:
        """Most examples that an update may claim if the server cannot count them."""
        return self.images_per_user if self.population.takes_places else MAX_WEIGHT

    @property
    def has_control(self) -> bool:
        """Whether clients get the server state as a control variate, and each user has one too."""
        # The strategy's class cannot declare this, because gateways, sites and views do not load it.
        return self.strategy == SCAFFOLD

    @property
    def has_held_out(self) -> bool:
        """Whether the server has held-out examples, on which the evaluator measures each model."""
        return self.visitors.has_held_out if self.visitors else not self.sites

    @property
    def is_endless(self) -> bool:
        """Whether the run has no last round."""
        return self.rounds == NO_LAST_ROUND

    @property
    def planned_rounds(self) -> int | None:
        """The number of rounds that people can expect, or None if ``rounds`` is only a limit."""
        return None if self.is_endless or self.learning.converges or self.teaches_sites else self.rounds

    @property
    def rounds_in_words(self) -> str:
        """How long the run goes on, such as "10 rounds"."""
        if self.is_study:
            return "until all analyses have ended"
        if self.fit:
            return (
                f"with differential privacy at ε = {self.row_epsilon:g}"
                if self.row_epsilon
                else "until it has converged"
            )
        if self.teaches_sites:
            return "rounds on request"
        return "no last round" if self.is_endless else number_of(self.rounds, "rounds", commas=False)

    @property
    def has_stop_rule(self) -> bool:
        """Whether the run can be completed before its last round."""
        return self.stop_after is not None or self.stop_at is not None

    @property
    def skips_unlabelled(self) -> bool:
        """Whether clients need not predict the examples that have no label in their task."""
        # Held-back examples have no label there either, and their predictions give the user's accuracy.
        return SHORTCUTS[self.training.corrections].skips_unlabelled and not self.held_back

    @property
    def keeps_user_state(self) -> bool:
        """Whether each user has a vector that the bus keeps between rounds. It is as long as the model's parameters.

        With the strategy ``scaffold`` it is the user's control variate, with ``personal`` or ``ditto`` the personal
        model.
        """
        return self.has_control or self.training.has_personal_models

    @property
    def steps(self) -> Steps:
        """Return how clients form training steps. The task type decides what the settings leave open."""
        training = self.training
        has_images = self.kind == DEFAULT_TASK_TYPE
        default: Select = "mismatched" if has_images else "all"
        select = training.select or default
        if has_images and select == "mismatched":
            return Steps(select, None, training.augmentations)
        return Steps(select, training.batch_size or DEFAULT_BATCH_SIZE, 0)

    @property
    def clip_norm(self) -> float | None:
        """L2 norm to which larger updates are scaled down; None if the run has no such fixed limit."""
        if self.protection is not None:
            return self.max_update_norm or DEFAULT_CLIP_NORM
        return self.max_update_norm if self.over_norm == "clip" else None

    @property
    def has_equal_weights(self) -> bool:
        """Whether every update has the same weight. Masks hide the numbers of examples."""
        return self.equal_weights or self.protection is not None

    @property
    def encoding(self) -> str:
        """Encoding of the updates that clients upload."""
        if self.protection is not None:
            return MASKED
        return SUMS if self.sends_sums else self.training.encoding

    @property
    def has_class_sums(self) -> bool:
        """Whether the server solves for a linear head, in which each example counts once."""
        return run_kinds.has_class_sums(self.strategy)

    @property
    def teaches_sites(self) -> bool:
        """Whether sites label their own photos with the run's teacher, and send class sums."""
        return bool(self.sites) and self.has_class_sums and self.labelling.provider == "model"

    @property
    def rounds_on_request(self) -> bool:
        """Whether the run is idle after each round, until somebody requests the next. Each model is then a result."""
        return self.teaches_sites

    @property
    def survived_failures(self) -> frozenset[str]:
        """The codes of ``round.failed`` after which the run goes on from the model before."""
        return SURVIVED_FAILURES if self.population.keeps_coming or self.rounds_on_request else frozenset()

    @property
    def is_study(self) -> bool:
        """Whether the run computes the analyses of a plan."""
        return self.fit == PLAN

    @property
    def table_fit(self) -> FitName | None:
        """The name of a linear or additive model."""
        return None if self.fit == PLAN else self.fit

    @property
    def fit_in_words(self) -> str:
        """What a fit solves, such as "linear model"."""
        return "plan" if self.is_study else f"{self.fit} model"

    @property
    def sends_sums(self) -> bool:
        """Whether an update is sums over examples, and not a change of trained weights."""
        return self.learning.sends_sums

    @property
    def noise_sharers(self) -> int:
        """The number of sites that each add a share of the noise for ``row_epsilon``.

        A share alone protects too little. So sharing needs masks, and every sum must contain that many sites, which
        only the quorum guarantees.
        """
        quorum = max(1, round(self.quorum.fraction * self.users))
        return min(self.share_noise or 1, quorum) if self.protection else 1

    @property
    def uses_all_rows(self) -> bool:
        """Whether the run is a plan or a linear fit without noise, which also use the rows that sites hold out."""
        return self.fit in ("linear", PLAN) and self.row_epsilon is None

    @property
    def has_graph(self) -> bool:
        """Whether the model has training artifacts that an engine opens. That of a fit or of own code has none."""
        return self.fit is None and self.kind != OWN_CODE

    @property
    def selected_users(self) -> int:
        """Number of users who train at a time."""
        # 0.07 * 100 is slightly above 7 in floating point, and must not become 8.
        return math.ceil(self.fraction * self.users - 1e-9)

    @property
    def round_updates(self) -> int:
        """Largest number of updates in a round."""
        if self.asynchronous and self.asynchronous.buffer:
            return self.asynchronous.buffer
        return self.selected_users
