"""List what ``write_typescript.py`` generates for the page: its modules, and exceptions for single classes and fields.

A new field of a listed class needs no change here, unless the class is in ``ONLY``.
"""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, get_args

from fedbus import events
from fedbus.agents.core.client_protocol.error_codes import ERRORS, REPLACED
from fedbus.agents.core.client_protocol.messages import (
    CHUNK_HEADER,
    WHOLE_UPDATE_NUMBER,
    ClientMessage,
    ServerMessage,
    WholeUpdate,
)
from fedbus.agents.core.client_protocol.presence import SILENT_HEARTBEATS
from fedbus.agents.core.client_protocol.rights import Kind
from fedbus.agents.core.client_protocol.run_lines import RunLine
from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.task import MAX_JOINED
from fedbus.agents.core.learning.task_types import TRAITS, TaskTraits
from fedbus.agents.core.privacy.accounting import LARGEST_USEFUL_EPSILON
from fedbus.agents.core.privacy.audit import Audit
from fedbus.agents.core.privacy.masks import LARGEST_REPORTED_LOSS
from fedbus.agents.core.rounds.learned_classes import GUESSED_AUC
from fedbus.agents.core.schemas import protection
from fedbus.agents.core.schemas.corrections import NOT_PREDICTED, SHORTCUTS
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES, DEFAULT_CRITERION
from fedbus.agents.core.schemas.events import FROM_IMAGES, HARMLESS_REJECTIONS, Progress
from fedbus.agents.core.schemas.events.evaluation import LACKS
from fedbus.agents.core.schemas.fits import CONCORDANCE, OBSTACLES, ON_RULES, PERSON_OBSTACLES, WARNING, FitResult
from fedbus.agents.core.schemas.measures import MEASURES, R2
from fedbus.agents.core.schemas.obstacles import FAULTS, ServerStatus
from fedbus.agents.core.schemas.photo_labels import WHOLE_WEIGHT
from fedbus.agents.core.schemas.protection import DEFAULT_CLIP_NORM
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.real_users import DOUBTS, EXCUSED, PROBLEMS, REFUSED_VERSIONS, WITHHELD, SiteState
from fedbus.agents.core.schemas.receipts import Receipt
from fedbus.agents.core.schemas.results import LARGEST_LOSS, LEFT_OUT, MAX_LOSSES
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.schemas.shared_model import SharedModel
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND, SURVIVED_FAILURES, VISITOR_ROUNDS
from fedbus.agents.core.views.chance import AXIS_MARGINS, FEWEST_EXAMPLES
from fedbus.agents.core.views.clearly_worse import STANDARD_ERRORS
from fedbus.agents.core.views.metric import HIDDEN_GAP
from fedbus.agents.core.views.side_by_side import AGREEMENT_CAVEAT, HOW_TO_GET_ACCURACY, OWN_IS_AHEAD, UNCONFIRMED
from fedbus.agents.core.views.status import RunStatus
from fedbus.agents.gateway.routes.client_paths import ClientInfo
from fedbus.artifacts.building.folder import WEIGHTS_FILE
from fedbus.artifacts.engines import head_graphs
from fedbus.artifacts.manifest import (
    ENCODER_PREFIX,
    ORT_TRAINING,
    STEP,
    STEP_ENCODER,
    STEP_HALF,
    STEP_VIT,
    TOKENIZER,
    VIT_PREFIX,
    ArtifactManifest,
)
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.recording.migration import FORMAT
from fedbus.bus.schemas.tokens import TOKEN_ENDS, Role
from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_CLASSES, Name, ShortText
from fedbus.dashboard.forms.advice import FIELD_CHOICES, FIELD_LABELS
from fedbus.dashboard.forms.new_run import Field
from fedbus.dashboard.uploads.folder import ID, Entry
from fedbus.dashboard.uploads.jobs import JobStatus
from fedbus.data.image_format import Resizing
from fedbus.data.tables.columns import NOT_WANTED
from fedbus.data.tables.marks import MISSING_MARKS, NO, NONE, YES
from fedbus.data.tables.questions import WORDINGS
from fedbus.data.tables.schema import FamilyName
from fedbus.data.tokens import BYTES, PADDING
from fedbus.experiments.sweeps.state_file import SweepState
from fedbus.labels import messages as review
from fedbus.lesson import messages as lesson
from fedbus.preparing.datasets.summary import SMALL_MODEL, DataSummary
from fedbus.reports.text.classes import UNEVEN_RATIO
from fedbus.reports.text.side_by_side import ROUNDS_CAVEAT
from fedbus.runs.views.classes import FEW_CLASS_EXAMPLES, RARE_SHARE, SHOWN_RARE_CLASSES
from fedbus.runs.views.comparison import ADVICE_ON_LABELS, ADVICE_ON_OWN_CLASSES, LARGE_GAP, LITTLE_LEFT, WEAK_ACCURACY
from fedbus.runs.views.doubts import BETTER_RECALL, USEFUL_AUC
from fedbus.runs.views.label_doubts import ADVICE_ON_BACKBONE, FEW_LABELS, LOPSIDED_SHARE, NAMED_CLASSES
from fedbus.runs.views.pauses import RECURRING, SHORTEST_FIRST_PAUSE_S, SHORTEST_PAUSE_S, SHORTEST_SITE_PAUSE_S
from fedbus.runs.views.photos import Photos
from fedbus.runs.views.privacy import BLANK_METRICS, NOTES
from fedbus.runs.views.user_statistics import BINS, MOST_LISTED_USERS, UserSummary
from fedbus.runs.views.visitors import MOST_POOLS, POOLED_EXAMPLES
from fedbus.sites.tab import messages as tab
from fedbus.statistics.fit_settings import OF_AVERAGING
from fedbus.statistics.fits.families import family_named
from fedbus.statistics.fits.formula import MISSING
from fedbus.visitors.run_kinds import UPDATES_PER_EXAMPLE


@dataclass(frozen=True)
class Module:
    """A generated module. It also gets the classes that its own ones contain, unless an earlier module has them.

    Attributes:
        subject: the first sentence of the module.
        constants: the meaning and the value of each constant, by its name.
        reads: the classes that the page checks.
        tables: classes that the page checks, as tables by their name. A table has a class for each key.
        unions: the unions that the page checks, by their name.
        sends: the classes and unions that the page writes, by their name.
        has_limits: whether checks have the upper limits and patterns of Python. Without them, the page can show what a
            later version with other limits has recorded.
    """

    subject: str
    constants: Mapping[str, tuple[str, object]] = field(default_factory=dict)
    reads: Sequence[type] = ()
    tables: Mapping[str, Mapping[str, type]] = field(default_factory=dict)
    unions: Mapping[str, Any] = field(default_factory=dict)
    sends: Mapping[str, Any] = field(default_factory=dict)
    has_limits: bool = False


def _in_base64(graph: str) -> str:
    return b64encode(head_graphs.serialized(graph)).decode()


EVENTS = {f"fedbus.{event.TYPE}": event for event in (getattr(events, name) for name in events.__all__)}
_SINGLE_SETTINGS = [setting for setting in all_settings().values() if not setting.is_table]
_OPTIONS = [setting for setting in _SINGLE_SETTINGS if setting.option]
SETTINGS = [setting for setting in _OPTIONS if setting.table != "sources"]
_MEASURE_FIELDS = ("name", "unit", "needs", "is_more_better", "is_criterion")
MODULES = {
    "constants": Module(
        "Values that must be the same in Python and in the page.",
        constants={
            "PROTOCOL_VERSION": ("Version of the protocol between gateway and clients.", PROTOCOL_VERSION),
            "NAME": ("The name of a run, user or client.", re.compile(get_args(Name)[1].pattern)),
            "ROLES": ("Roles of tokens. Each includes the ones before it.", get_args(Role)),
            "KINDS": ("The kinds of things to which a token can have a right.", get_args(Kind)),
            "ERROR_CODES": ("Codes of the message `error`.", tuple(ERRORS)),
            "REPLACED": ("WebSocket close code: a newer connection uses the same client name.", REPLACED.code),
            "SILENT_HEARTBEATS": ("Heartbeat intervals without a message that end a connection.", SILENT_HEARTBEATS),
            "NO_FAULT": ("Rejection codes that are not the client's fault.", HARMLESS_REJECTIONS),
            "MAX_REASON": ("Most characters of a reason in a message.", get_args(ShortText)[1].max_length),
            "MAX_LOSSES": ("Most losses that a client reports for a task.", MAX_LOSSES),
            "CHUNK_HEADER_BYTES": ("Size of the header of a binary frame.", CHUNK_HEADER.size),
            "WHOLE_UPDATE": ("Replaces the upload number in a frame with a whole update.", WHOLE_UPDATE_NUMBER),
            "FROM_IMAGES": ("Seed of tasks in which an image always has the same augmented copies.", FROM_IMAGES),
            "DEFAULT_KIND": ("The task type of a run whose settings do not name one.", DEFAULT_TASK_TYPE),
            "ORT_TRAINING": ("The set of files for the training build of onnxruntime.", ORT_TRAINING),
            "STEP": ("The set of files with a whole training step in standard operators.", STEP),
            "VISITOR_ROUNDS": ("Most updates in which a page trains one example.", VISITOR_ROUNDS),
            "UPDATES_PER_EXAMPLE": ("Updates of a visitor in a round, for each example.", UPDATES_PER_EXAMPLE),
            "WHOLE_WEIGHT": ("The weight of an example that counts once.", WHOLE_WEIGHT),
            "NOT_PREDICTED": ("The prediction of an example that the client has skipped.", NOT_PREDICTED),
            "SHORTCUTS": (
                "What clients may save with each value of the setting `corrections`.",
                {name: shortcuts._asdict() for name, shortcuts in SHORTCUTS.items()},
            ),
            "MAX_JOINED": ("Most repeated examples in one step.", MAX_JOINED),
            "STEP_VIT": ("The set of files with the backbone of a ViT for the page's own kernels.", STEP_VIT),
            "VIT_PREFIX": ("The role of the file with these layers.", VIT_PREFIX),
            "STEP_ENCODER": ("The same set for DINOv2 and SigLIP.", STEP_ENCODER),
            "ENCODER_PREFIX": ("The role of the file with their layers.", ENCODER_PREFIX),
            "STEP_HALF": ("The set of files with the same step for GPUs that compute in float16.", STEP_HALF),
            "WEIGHTS_FILE": ("The file name that the graphs of a step use for their constants.", WEIGHTS_FILE),
            "TOKENIZER": ("Role of the file `tokenizer.json` of a text model.", TOKENIZER),
            "PADDING": ("Marks the positions after the end of a short text.", PADDING),
            "BYTES": ("Size of the vocabulary of texts whose tokens are bytes.", len(BYTES)),
            "OWN_HELPER": ("Name of the helper that the operator runs.", protection.OWN_HELPER),
            "LARGEST_USEFUL_EPSILON": ("A larger ε is not called a promise.", LARGEST_USEFUL_EPSILON),
            "DEFAULT_DELTA": ("The δ at which clients judge the ε of a run.", protection.DEFAULT_DELTA),
            "DEFAULT_NOISE": ("Noise multiplier of a run without a budget.", protection.DEFAULT_NOISE),
            "DEFAULT_MIN_USERS": (
                "Fewest users in a sum of secure aggregation by default.",
                protection.DEFAULT_MIN_USERS,
            ),
            "MIN_CLIP_NORM": ("Smallest norm to which clients clip.", protection.MIN_CLIP_NORM),
            "MAX_CLIP_NORM": ("Largest norm to which clients clip.", protection.MAX_CLIP_NORM),
            "LARGEST_REPORTED_LOSS": ("A masked loss is a fraction of this one.", LARGEST_REPORTED_LOSS),
        },
    ),
    "head": Module(
        "The ONNX graphs that train a large linear head, in base64, and their limits.",
        constants={
            "MIN_HEAD_CLASSES": ("Fewest classes of such a head.", head_graphs.MIN_HEAD_CLASSES),
            "MAX_PENDING_ROWS": ("Most pending rows before a step.", head_graphs.MAX_PENDING_ROWS),
            "HEAD_OUTPUTS": ("Computes the logits.", _in_base64(head_graphs.HEAD_OUTPUTS)),
            "HEAD_STEP": ("Computes the loss and the changes of a step.", _in_base64(head_graphs.HEAD_STEP)),
            "HEAD_APPLY": ("Computes the parameters after all steps.", _in_base64(head_graphs.HEAD_APPLY)),
        },
    ),
    "protocol": Module(
        "The messages between gateway and clients, and the settings of a task.",
        reads=[TaskSpec, protection.Statement],
        unions={"ServerMessage": ServerMessage},
        sends={"ClientMessage": ClientMessage, "WholeUpdate": WholeUpdate},
        has_limits=True,
    ),
    "manifest": Module("The manifest of training artifacts.", reads=[Resizing, ArtifactManifest], has_limits=True),
    "events": Module(
        "The events of a run, and live progress.",
        constants={
            "RUN_STATUSES": ("The statuses of a run.", get_args(RunStatus)),
            "SHORTEST_PAUSE_S": ("Seconds without work on a round from which they are a pause.", SHORTEST_PAUSE_S),
            "SHORTEST_FIRST_PAUSE_S": ("The same before a round's first update.", SHORTEST_FIRST_PAUSE_S),
            "SHORTEST_SITE_PAUSE_S": ("The same in a run at sites.", SHORTEST_SITE_PAUSE_S),
            "RECURRING": ("Number of tasks or rounds that show which durations are usual.", RECURRING),
            "NEWEST_FORMAT": ("The format in which fedbus writes recordings.", FORMAT.number),
            "PRIVACY_NOTES": ("The sentences about a run's privacy.", NOTES),
            "BLANK_METRICS": ("Explains why secure aggregation leaves fewer figures.", BLANK_METRICS),
            "LARGEST_LOSS": ("Replaces a loss that is not finite.", LARGEST_LOSS),
            "WITHHELD": ("Why a site does not send its summary.", WITHHELD),
            "REFUSED_VERSIONS": ("Why a gateway does not let a site connect.", REFUSED_VERSIONS),
            "PROBLEMS": ("Why a real user does not train, or sends no scores.", PROBLEMS),
            "LACKS": ("What no site has sent, as the reason of a failed evaluation begins.", LACKS),
            "TOKEN_ENDS": ("Why a token is no longer valid.", TOKEN_ENDS),
            "OBSTACLES": ("The remarks of a site that stop a linear fit.", OBSTACLES),
            "PERSON_OBSTACLES": ("Their words for a site that counts persons.", PERSON_OBSTACLES),
            "QUESTIONS": ("Why cells allow two readings.", {name: text.cause for name, text in WORDINGS.items()}),
            "LEFT_OUT": ("What a site can leave out of its scores to hide small cells.", LEFT_OUT),
            "MIN_COUNT": ("The default minimum of rows at a site.", MIN_COUNT),
            "DOUBTS": ("Why a real user's scores may mean little.", DOUBTS),
            "NO_LAST_ROUND": ("The `rounds` of a run that goes on until it is cancelled.", NO_LAST_ROUND),
            "SURVIVED_FAILURES": ("Failures of a round that some runs survive.", SURVIVED_FAILURES),
            "EXCUSED": ("The `attempt` of the rejection that abandons the task of an absent user.", EXCUSED),
        },
        reads=[Progress],
        tables={"EVENTS": EVENTS},
    ),
    "settings": Module(
        "What the settings of a run mean. Each is named by its path in `run.started`.",
        constants={
            "SETTING_HELP": ("The meaning of each setting.", {setting.path: setting.help for setting in SETTINGS}),
            "SETTING_LABELS": (
                "The name of each setting in the form.",
                {setting.path: setting.label for setting in SETTINGS},
            ),
            "SETTING_GROUPS": (
                "The heading above each setting.",
                {setting.path: setting.group for setting in SETTINGS},
            ),
            "SETTING_KEYS": (
                "The key in a run file, where it differs.",
                {setting.path: setting.key for setting in SETTINGS if setting.key != setting.path},
            ),
            "DEFAULT_CLIP_NORM": (
                "The largest norm of an update with secure aggregation by default.",
                DEFAULT_CLIP_NORM,
            ),
            "LABELLERS_OF": (
                "The only sources of labels with which a setting has an effect.",
                {setting.path: setting.labellers for setting in SETTINGS if setting.labellers},
            ),
        },
    ),
    "measures": Module(
        "The measures of models, and what each task type has.",
        constants={
            "MEASURES": (
                "The measures by their fields in a score.",
                {key: {name: getattr(setting, name) for name in _MEASURE_FIELDS} for key, setting in MEASURES.items()},
            ),
            "R2": ("Replaces the accuracy for a regression.", {name: getattr(R2, name) for name in _MEASURE_FIELDS}),
            "CLASSIFIER_TRAITS": ("What a task type has, unless it is in `TRAITS`.", vars(TaskTraits())),
            "TRAITS": ("What the other task types have.", {name: vars(setting) for name, setting in TRAITS.items()}),
        },
    ),
    "results": Module(
        "Results by class, by user and of sweeps.",
        constants={
            "POOLED_EXAMPLES": ("Examples of visitors that fill a pool of rounds.", POOLED_EXAMPLES),
            "MOST_POOLS": ("The number of pools from which they grow instead.", MOST_POOLS),
            "STANDARD_ERRORS": ("Width of the interval below which a model is clearly worse.", STANDARD_ERRORS),
            "FEWEST_EXAMPLES": ("No change on fewer examples is clear.", FEWEST_EXAMPLES),
            "AXIS_MARGINS": ("An axis spans at least this many margins of chance.", AXIS_MARGINS),
            "BINS": ("Ranges of accuracy in a histogram.", BINS),
            "BETTER_RECALL": ("A model beats a guess with more than this multiple of its mean recall.", BETTER_RECALL),
            "WEAK_ACCURACY": ("A labeller below this accuracy gets a warning.", WEAK_ACCURACY),
            "LITTLE_LEFT": ("A model with this accuracy gets no advice on its labels.", LITTLE_LEFT),
            "LARGE_GAP": ("A gap in accuracy this large gets a note if it is not significant.", LARGE_GAP),
            "FEW_LABELS": ("A new class with fewer labels gets a warning.", FEW_LABELS),
            "LOPSIDED_SHARE": ("Labels are lopsided if this share of them is clearly in excess.", LOPSIDED_SHARE),
            "NAMED_CLASSES": ("Most classes that a warning names.", NAMED_CLASSES),
            "ADVICE_ON_LABELS": ("What gives better labels.", ADVICE_ON_LABELS),
            "ADVICE_ON_OWN_CLASSES": ("What gives better labels for a new head.", ADVICE_ON_OWN_CLASSES),
            "ADVICE_ON_BACKBONE": ("What helps a new head that stays below its labeller.", ADVICE_ON_BACKBONE),
            "SIDE_BY_SIDE": (
                "Remarks on the scores of sites whose photos a teacher labels.",
                {
                    "on_agreement": f"{AGREEMENT_CAVEAT} {HOW_TO_GET_ACCURACY}",
                    "own_is_ahead": OWN_IS_AHEAD,
                    "on_rounds": ROUNDS_CAVEAT,
                    "unconfirmed": UNCONFIRMED,
                },
            ),
            "USEFUL_AUC": ("From this mean AUC on, probabilities tell classes apart.", USEFUL_AUC),
            "GUESSED_AUC": ("Up to this mean AUC, probabilities are hardly better than a guess.", GUESSED_AUC),
            "WARNING": ("Begins a note that readers must see before the estimates.", WARNING),
            "ON_RULES": ("Begins the warning about the sites' rules.", ON_RULES),
            "FAMILIES": (
                "What the report needs of each family of regression.",
                {
                    name: {key: getattr(family_named(name), key) for key in ("scale", "predicts_probability")}
                    for name in get_args(FamilyName)
                },
            ),
            "CONCORDANCE": ("Name of the score of a survival model.", CONCORDANCE),
            "MISSING": ("The level that stands for a missing value in the result of a fit.", MISSING),
            "OF_AVERAGING": ("The settings and groups of settings that a fit does not have.", OF_AVERAGING),
            "UNEVEN_RATIO": ("Classes are imbalanced if one has this multiple of the average share.", UNEVEN_RATIO),
            "MOST_LISTED_USERS": ("Most users that a summary lists.", MOST_LISTED_USERS),
            "DEFAULT_CRITERION": ("The criterion of a run whose settings do not name one.", DEFAULT_CRITERION),
            "CLASS_MEASURES": ("The measures that each class has, and their names in texts.", CLASS_MEASURES),
            "RARE_SHARE": ("A rare class has at most this fraction of the examples of the average class.", RARE_SHARE),
            "SHOWN_RARE_CLASSES": ("Most rare classes in a summary.", SHOWN_RARE_CLASSES),
            "FEW_CLASS_EXAMPLES": ("Fewer examples say little about a class.", FEW_CLASS_EXAMPLES),
            "HIDDEN_GAP": ("An accuracy this much above the mean recall hides classes that fail.", HIDDEN_GAP),
        },
        reads=[EvaluationDetails, FitResult, UserSummary, SweepState],
    ),
    "gateway": Module(
        "The gateway's runs and sites, the fields of its form for a new run, and what it accepts from clients.",
        constants={"FAULTS": ("The kinds of obstacles in which something is broken.", FAULTS)},
        reads=[RunLine, Field, ClientInfo, SiteState, SharedModel, Receipt, ServerStatus],
    ),
    "audit": Module("What an attack has found in a user's update.", reads=[Audit]),
    "photos": Module("The photos of a run's page.", reads=[Photos]),
    "review": Module(
        "The messages of the review page.",
        constants={"MAX_CORRECTIONS": ("Most corrections in one request.", review.MAX_CORRECTIONS)},
        reads=[review.Review, review.Saved],
        sends={"NewCorrections": review.NewCorrections},
    ),
    "tab": Module(
        "The messages between the page of a site and Python in its tab.",
        constants={"MAX_TAB_PHOTOS": ("Most different photos in a tab.", tab.MAX_TAB_PHOTOS)},
        reads=[tab.Refusal, tab.Study, tab.Guesses, tab.Listed, tab.Admitted, tab.Summed, tab.Scored],
        sends={"PhotoPath": tab.PhotoPath, "OwnLabel": tab.OwnLabel},
    ),
    "tables": Module(
        "How the examples of a run were made from a table.",
        constants={
            "MISSING_MARKS": ("Cells that mean that a value is missing, in lower case.", MISSING_MARKS),
            "NO_VALUE": ("Further marks of missing values among numbers and dates. Among words, they are words.", NONE),
            "YES": ("Words for yes, in lower case.", YES),
            "NO": ("Words for no, in lower case.", NO),
        },
        reads=[RunDataset],
        has_limits=True,
    ),
    "uploads": Module(
        "What the gateway reports about uploaded data.",
        constants={
            "SMALL_MODEL": ("Name of the small model that the gateway builds for photos.", SMALL_MODEL),
            "NOT_WANTED": ("The reason for a column that the option `without` names.", NOT_WANTED),
            "FIELD_LABELS": ("The label of each option that says how to read the files.", FIELD_LABELS),
            "FIELD_CHOICES": ("The texts of the values of those that are menus.", FIELD_CHOICES),
        },
        reads=[Entry, JobStatus, DataSummary],
    ),
    "lesson": Module(
        "The messages and limits of a lesson.",
        constants={
            "STEPS": ("The steps of a lesson, in order.", get_args(lesson.Step)),
            "FEWEST_THINGS": ("Fewest things that a model learns.", lesson.FEWEST_THINGS),
            "MOST_THINGS": ("Most things that a model learns.", lesson.MOST_THINGS),
            "MAX_THING_NAME": ("Most characters of a thing's name.", lesson.MAX_THING_NAME),
            "WANTED_PHOTOS": ("Photos of each thing that a phone is asked for.", lesson.WANTED_PHOTOS),
            "MAX_PHOTOS": ("Most photos of each thing on a phone, and most test photos.", lesson.MAX_PHOTOS),
            "CODE_DIGITS": ("Digits of the code with which phones join.", lesson.CODE_DIGITS),
            "POLL_S": ("Seconds for which a request waits for another view.", lesson.POLL_S),
        },
        reads=[lesson.Seat, lesson.PhoneView, lesson.TeacherView],
        sends={"Joining": lesson.Joining, "PhoneReport": lesson.PhoneReport, "Order": lesson.Order},
    ),
}

RENAMED = {
    "ArtifactManifest": "Manifest",
    "Entry": "UploadEntry",
    "EntryState": "SweepEntry",
    "EvaluationDetails": "Details",
    "Field": "FormField",
    "JobProblem": "DataProblem",
    "JobStatus": "PreparationReport",
    "RunState": "SweepRun",
    "TaskAssigned": "Task",
    "UpdateMetrics": "ReportedMetrics",
}
"""The page's names for the classes that it reads."""
REFS = ("ArtifactFile", "RefWithin")
"""Classes that the page reads as a ``Ref``."""

ONLY = {
    "AsynchronousSpec": "max_staleness",
    "AttackSpec": "kind",
    "ForkedFrom": "run",
    "ImageSpec": "image_size channels classes mean std",
    "LabellingSpec": "provider error_rate",
    "OptimizerFacts": "stateless learning_rate learning_rate_initializer weight_decay clip_norm",
    "ProtectionSpec": "helpers min_users",
    "Ref": "size sha256",
    "Resizing": "resample shortest_edge whole rounded",
    "RunConfig": "rounds labelling training kind asynchronous held_back attack protection strategy "
    "best_by stop_after stop_at sites visitors images_per_user fit",
    "RunDataset": "held_out scaling table truth",
    "TextClassifierSpec": "tokens vocabulary padding classes",
    "TextSpec": "tokens classes",
    "TrainingSpec": "personal ditto encoding epochs augmentations select",
    "UploadEntry": "id name files size runs options",
    "VectorSpec": "values classes quantity",
}
"""The fields that the page reads, of classes from which it needs few."""

UNUSED = {
    "AugmentationSpec": "per_image",
    "CategoryColumn": "accept",
    "ClassLabel": "misfits accept",
    "DateColumn": "misfits accept",
    "ErrorMessage": "lease upload",
    "Details": "report_half",
    "EvaluationFailed": "model",
    "Finding": "column",
    "FitAnswer": "asks labels",
    "ImagesLabelled": "shard dropped prompt_version prompt_tokens completion_tokens",
    "Manifest": "mode build",
    "MasksSummed": "sum inputs",
    "ModelEvaluated": "model",
    "ModelPublished": "parent inputs_digest strategy examples server_state clip_norm negative_variances",
    "NumberColumn": "has_bounds misfits accept",
    "Obstacle": "who",
    "ContinuousLabel": "has_bounds misfits accept",
    "ReportedMetrics": "fetch_s platform",
    "RoundClosed": "accepted rejected",
    "RoundExtended": "deadline progress",
    "RoundPlanned": "deadline deadline_s largest_value",
    "RoundStarted": "while_labelling",
    "RunFinished": "rounds final_model",
    "RunLine": "accuracy base_accuracy best_round best_by best_accuracy best_is_independent further further_value",
    "ClassScores": "predicted",
    "RunStarted": "config_digest classes batch_norms findings",
    "SiteState": "summary",
    "SiteBudget": "epsilon rows share_noise",
    "StepSpec": "reduced",
    "SweepState": "version rows columns metric is_percentage measure",
    "SweepEntry": "baseline",
    "SweepRun": "score final best loss late users",
    "TableSchema": "version user left_out",
    "TaskSpec": "optimizer",
    "UpdateSubmitted": "encoding state times seals",
    "UserAccuracy": "alone",
    "UserEvaluated": "model sums",
    "UserJoined": "attempt",
    "YesNoColumn": "misfits accept",
    "UserSummary": "alone better_than_alone worse_than_alone",
}
"""The fields that the page neither checks nor keeps, of the other classes. A new field is read unless it is here."""

_FIXED_POINT = "list(integer(-(2 ** 20), 2 ** 20), 1, 361)"
_CLASSES = f"list(text(null, {MAX_CLASS_NAME}), 2)"
_MATRIX = f"list(list(integer(0), 1, {MAX_CLASSES}), 1, {MAX_CLASSES})"
_SPARSE_MATRIX = f"record({{ classes: integer(1, {MAX_CLASSES}), cells: list(list(integer(0), 3, 3), 0, 10_000_000) }})"
CHECKS = {
    # The page only shows these codes, so a later version may add others.
    **dict.fromkeys(("AttackSpec.kind", "ColumnSummary.type", "LabellingSpec.provider", "Progress.phase"), "text()"),
    **dict.fromkeys(("RoundClosed.reason", "RoundFailed.code", "UpdateRejected.code"), "text()"),
    **dict.fromkeys(("UserEvaluated.problem", "UserJoined.problem"), "text()"),
    # A client can report a negative class.
    **dict.fromkeys(("Photo.before", "Photo.after"), "real"),
    # Earlier versions wrote other values here, or none.
    "RunLine.status": "literal(...RUN_STATUSES, 'over')",
    "Manifest.files": "named(optional(Ref))",
    "Manifest.trainable": "withDefault(list(TrainableTensor), [])",
    "RunLine.is_protected": "withDefault(flag, false)",
    "RunLine.kind": f"withDefault(text(), '{DEFAULT_TASK_TYPE}')",
    # The page relies on more than these fields declare.
    **dict.fromkeys(("AugmentationSpec.cos", "AugmentationSpec.sin", "AugmentationSpec.inverse_scale"), _FIXED_POINT),
    **dict.fromkeys(("Manifest.inputs", "Manifest.outputs"), "list(text(), 2, 2)"),
    **dict.fromkeys(("Resizing.shortest_edge", "SweepEntry.rounds", "Welcome.chunk_bytes"), "integer(1)"),
    **{f"{model}Spec.classes": _CLASSES for model in ("Image", "Text", "TextClassifier", "Vector")},
    "Correction.images": "list(text(null, 1_000_000))",
    "Photo.image": "text(null, 1_000_000)",
    "Details.classes": "list(text(), 1)",
    "Distribution.histogram": "list(integer(0), BINS, BINS)",
    "Resizing.whole": "pair(integer(1))",
    "RunLine.rounds": "integer(1)",
    "RunLine.run": "text(NAME)",
    "SweepEntry.runs": "list(SweepRun, 1)",
    "SweepState.entries": "list(SweepEntry, 1)",
    "Thumbnails.channels": "integer(1, 3)",
    "Thumbnails.pixels": "text(null, 10_000_000)",
    "UploadEntry.id": f"text(/^{ID.pattern}$/)",
    "UserSummary.lowest": "list(UserAccuracy, 1, MOST_LISTED_USERS)",
    # The JSON Schema of these fields does not show their form.
    "ClassScores.confusion": f"listOr({_MATRIX}, {_SPARSE_MATRIX})",
    # `used_classes` are the classes that a page has named, in a model that it has exported.
    "Manifest.base": "optional(record({ resizing: optional(Resizing), processor: anything, config: anything, "
    "used_classes: optional(list(text(), 2)), head_from_names: anything, encoder: anything }))",
    "UploadEntry.options": "named(listOr(list(text()), scalar))",
    "Manifest.model": "byField({ values: VectorSpec, vocabulary: TextClassifierSpec, tokens: TextSpec }, ImageSpec)",
}
"""Checks that replace the derived ones. The default of a field still applies."""
