"""Errors of labelling. A ``LabellingError`` ends the run, because an operator has to act first."""

from __future__ import annotations

from fedbus.bus.errors import FedbusError


class LabellingError(FedbusError):
    """Base class of errors that stop labelling until you change something."""

    code = "labelling_impossible"


def own_labeller_needed() -> LabellingError:
    """Return the error for built-in code that is asked for the labels of an own labeller."""
    return LabellingError(
        "the labeller 'own' is a program of yours, which labels live runs in place of the built-in labeller",
        hint="start it beside fedbus up --without labeller; see docs/use/agents.md",
    )


class LabelsFileError(LabellingError):
    """The file of recorded labels is missing, malformed, or does not contain every image of the run's users.

    Images are identified by the SHA-256 of their pixels, so label the same prepared images that the run uses: `fedbus
    data labels run DATASET -o FILE`. Convert labels by image ID with `fedbus data labels match LABELS --dataset DATASET
    -o FILE`. Then set `FEDBUS_LABELS_FILE`.
    """

    code = "labels_file_invalid"


class TruthMissingError(LabellingError):
    """The dataset has no labels for the provider `truth`.

    Prepare it from folders named by class, or use another provider.
    """

    code = "truth_missing"


class LabelModelError(LabellingError):
    """The model of `--labeller model:NAME` does not exist, cannot be loaded, or shares no class with the images, or
    torch or transformers is missing.

    The hint names the solution. See [labels](../browsers/labels.md#label-with-an-image-classifier).
    """

    code = "label_model_unusable"


class ApiKeyMissingError(LabellingError):
    """Set `OPENAI_API_KEY` where you start `fedbus up`, `fedbus demo` or `fedbus agent labeller`, and restart it.

    A labeller without a key is `--labeller model:timm/convnext_tiny.fb_in22k_ft_in1k`, or
    `--labeller model:google/siglip2-base-patch16-224` for your own classes.
    """

    code = "openai_key_missing"


class ApiKeyUnusableError(LabellingError):
    """`OPENAI_API_KEY` contains spaces, line breaks or non-ASCII characters. Copy it again, without quotes."""

    code = "openai_key_unusable"


class ApiAddressError(LabellingError):
    """`OPENAI_BASE_URL` is not a complete URL such as `http://127.0.0.1:11434/v1`, or it uses `https://` and the server
    has no valid certificate.
    """

    code = "openai_address_invalid"


class ApiRefusedError(LabellingError):
    """The API permanently rejects the request: key, payment, model or parameters are wrong, or an image is too large.

    The hint names the setting to change. The labeller has already tried [other request
    forms](../browsers/labels.md#request-parameters).
    """

    code = "openai_refused"


class ContextTooSmallError(LabellingError):
    """The server silently cut a request that exceeds its context, so the model would have made up labels.

    Restart it with [the context that the hint names](../browsers/labels.md#other-servers), or use fewer classes.
    """

    code = "openai_context_too_small"


class ApiUnavailableError(FedbusError):
    """The API is unreachable, has an error, asks to wait, or exceeds `FEDBUS_LABELLER_REQUEST_TIMEOUT_S`.

    A run's labeller retries until the run ends. `fedbus data labels run` keeps all answers: run it again later.
    """

    code = "openai_unavailable"


class UnreadableRepliesError(LabellingError):
    """The first replies of the model were all unreadable or named no class, so labelling stopped to avoid costs.

    The message quotes one. If the model uses up its tokens for reasoning, [turn that
    off](../browsers/labels.md#request-parameters). Otherwise choose a model that answers in JSON or with the name of a
    class.
    """

    code = "openai_unreadable"


class NothingLabelledError(LabellingError):
    """`fedbus data labels run` got no label.

    The file contains the answers, and `fedbus data labels review` lets you label by hand.
    """

    code = "nothing_labelled"


class CostLimitError(LabellingError):
    """Labelling would exceed the limit, or the model's price is unknown.

    Increase `FEDBUS_LABELLER_MAX_COST` or `--max-cost`, or [add the price](../browsers/labels.md#costs).
    """

    code = "cost_limit"
