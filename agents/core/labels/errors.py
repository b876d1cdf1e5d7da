"""Errors of labelling. A ``LabellingError`` ends the run, because an operator has to act first."""

from __future__ import annotations

from fedbus.bus.errors import FedbusError


class LabellingError(FedbusError):
    """Images cannot be labelled. Retrying does not help until the operator changes the data or the settings."""

    code = "labelling_impossible"


class LabelsFileError(LabellingError):
    """A file of labels or class names is missing or malformed, or does not fit the images or classes."""

    code = "labels_file_invalid"


class TruthMissingError(LabellingError):
    """The dataset has no valid ground truth, which ``--labeller truth`` needs."""

    code = "truth_missing"


class LabelModelError(LabellingError):
    """The model of the provider ``model`` cannot be loaded, or knows none of the classes."""

    code = "label_model_unusable"


class ApiKeyMissingError(LabellingError):
    """The provider ``openai`` has no API key."""

    code = "openai_key_missing"


class ApiKeyUnusableError(LabellingError):
    """The API key has characters that an HTTP header cannot contain."""

    code = "openai_key_unusable"


class ApiAddressError(LabellingError):
    """``OPENAI_BASE_URL`` is not a valid URL, or its server has no TLS or no valid certificate."""

    code = "openai_address_invalid"


class ApiRefusedError(LabellingError):
    """The API refuses the requests because of the key, the quota, the model or the parameters."""

    code = "openai_refused"


class ApiUnavailableError(FedbusError):
    """The API does not answer at the moment. A later attempt continues where the labelling stopped."""

    code = "openai_unavailable"


class UnreadableRepliesError(LabellingError):
    """No reply is the requested JSON. The model cannot do this task, or not with so many images in a request."""

    code = "openai_unreadable"


class NothingLabelledError(LabellingError):
    """None of the images got a label."""

    code = "nothing_labelled"


class CostLimitError(LabellingError):
    """Labelling would cost more than the limit ``max_cost``, or the model's price is unknown."""

    code = "cost_limit"
