"""Describe an exported model for its README: where it comes from, and how good it is."""

from __future__ import annotations

from fedbus.agents.core.schemas.criterion import AUTO_NAME, Criterion
from fedbus.agents.core.schemas.measures import AGREEMENT, LOSS, MEAN_ERROR, Measure
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.best import ScoredRound, measured_on
from fedbus.agents.core.views.metric import criterion_text, means_text, measures_text, metric_of
from fedbus.agents.core.views.side_by_side import (
    AGREEMENT_CAVEAT,
    HOW_TO_GET_ACCURACY,
    OWN_IS_AHEAD,
    pooled_text,
    remarks_on,
    unconfirmed_text,
)
from fedbus.artifacts.class_texts import class_descriptions
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts, TextClassifierSpec
from fedbus.bus.manual import with_package_pages
from fedbus.data.catch_all import catch_all_of
from fedbus.data.wording import first_of, markdown_text, size_text, some_of
from fedbus.models.run_model import RunModel

_REFITTED = (
    "The fit uses all complete rows, also the test rows. "
    "So each site in it first removed the influence of its test rows, and scored that version of the model."
)


def describe_best(model: RunModel) -> str:
    """Return a phrase with the round and the score of ``model``, which must be the best one of its run."""
    assert model.best is not None
    name = "the base model, since no round is better" if model.round == 0 else f"the model of round {model.round}"
    score = model.result or model.best.score
    quality = criterion_text(model.best.criterion, score, is_named=True)
    if model.labeller and model.best.criterion == Criterion():
        quality = _metric(model).named(score.value)
    where = measured_on(noun_for_examples(model.manifest.kind), is_independent=model.result is not None)
    return f"{name}, {quality} on {where}{_which_rows(model)}"


def _which_rows(model: RunModel) -> str:
    return " without a missing value" if model.scores_complete_rows else ""


def describe_result(model: RunModel) -> str:
    """Return a phrase on ``model``, which is the result of its run, or an empty text if no model was evaluated."""
    if model.best is None:
        return ""
    if model.best.round == model.round:
        return describe_best(model)
    return f"the model of round {model.round}, although {model.best.name} is better"


def introduction(model: RunModel) -> str:
    """Return the first paragraphs of the README as Markdown: warnings, the model's origin, score and privacy."""
    origin = "Not trained by this run: this is the base model"
    if model.round:
        origin = f"Trained by federated learning: this is the global model after round {model.round}"
    # The README of a fit begins with its result, which repeats the findings of the start.
    in_result = model.fitted.warnings if model.fitted else []
    doubts = [with_package_pages(doubt) for doubt in model.doubts if doubt not in in_result]
    text = "".join(f"**Warning:** {markdown_text(line)}\n\n" for line in doubts)
    text += (
        f"{origin} of the fedbus run {markdown_text(model.run)}. "
        f"The SHA-256 of its trained parameters is {model.sha256}."
    )
    # The caveat is about the training examples, so it does not apply to the base model.
    if model.caveat and model.round:
        text += f" {model.caveat}"
        if model.score is None:
            text += " It has no score on test examples."
    own_agents = markdown_text(" ".join(model.own_agents))
    score = f"{score_in_words(model)} {describe_unlearned(model)}".strip()
    side_by_side = map(markdown_text, _side_by_side_paragraphs(model))
    for paragraph in (*side_by_side, markdown_text(score), own_agents, model.privacy):
        text = f"{text}\n\n{paragraph}".rstrip()
    return text


def _side_by_side_paragraphs(model: RunModel) -> list[str]:
    """Return the paragraphs on a model of sites whose photos a teacher labels. Other models get none."""
    if not model.labeller or model.has_prepared_rows or model.score:
        return []
    paragraphs = [f"It has learned from {model.contents}."] if model.contents else []
    if model.own_scores:
        figures, *remarks = model.own_scores
        paragraphs.append(" ".join([f"At this site, {figures}.", *remarks]))
    explained = {AGREEMENT_CAVEAT, HOW_TO_GET_ACCURACY, OWN_IS_AHEAD}.intersection(model.own_scores)
    for pool in model.side_by_side:
        remarks = [remark for remark in remarks_on(pool) if remark not in explained]
        paragraphs.append(" ".join([f"The run reports the {pooled_text(pool)}.", *remarks]))
    if (unconfirmed := unconfirmed_text(model.unconfirmed)) not in model.own_scores:
        paragraphs.append(unconfirmed)
    return [*paragraphs, _about_labeller(model)]


def describe_unlearned(model: RunModel) -> str:
    """Return sentences on the classes that the export leaves out, or an empty text."""
    if not model.unlearned:
        return ""
    assert isinstance(model.manifest, ArtifactManifest)
    names = some_of([model.manifest.model.classes[index] for index in model.unlearned], 20)
    text = f"The model leaves out {names}, for lack of training examples."
    return f"{text} So does its score." if model.scored_by else text


def describe_precision(manifest: ArtifactManifest) -> str:
    """Return a sentence for a float32 export if the run has computed with fewer bits, else an empty text."""
    if "exact_prefix" not in manifest.files:
        return ""
    return (
        "The run computed the backbone with fewer bits than the float32 weights here, so a few predictions can differ "
        "from those in its report."
    )


def describe_eight_bits(model: RunModel, size: int, score: Score | None) -> str:
    """Return the size of an 8-bit ONNX file and its ``score`` on the held-out examples, as a phrase."""
    text = f"{size_text(size)} with 8-bit weights"
    if score is None:
        return f"{text}; not measured on test examples"
    metric = _metric(model)
    text += f"; {metric.named(score.value)} on test {noun_for_examples(model.manifest.kind)}"
    # Sites use other examples, and so may an own evaluator.
    if model.score and not model.scored_by and not model.own_agents:
        text += f", where the run measured {metric.text(model.score.value)}"
    return text


def describe_predicting(spec: ModelFacts, *, has_table: bool) -> str:
    """Return the README's sentence on `fedbus model predict`, if that takes the model."""
    inputs = {ImageSpec: "PHOTOS", TextClassifierSpec: "TEXTS"}.get(type(spec))
    if has_table:
        inputs = "TABLE"
    return f"In this folder, `fedbus model predict . {inputs} -o predictions.csv` applies it." if inputs else ""


def score_in_words(model: RunModel) -> str:
    """Return the README's sentences on the score of the model and of the run's best one, if it was evaluated."""
    score = model.result or model.score
    if score is None:
        return ""
    where = measured_on("examples", is_independent=model.result is not None) + _which_rows(model)
    sites = first_of(model.scored_by, 10)
    own = "test splits" if model.result is not None else "test examples"
    pooled = f"Scores that {sites} measured on their own {own}{_which_rows(model)}, pooled: {measures_text(score)}."
    if model.uses_all_rows and model.round:
        pooled = f"{_REFITTED} {pooled}"
    # A fit has only its final result and no best round.
    if model.fitted:
        return pooled if model.scored_by else f"Scores on {where}: {measures_text(score)}."
    # If other sites scored the best round, they used other examples, and the two scores cannot be compared.
    if model.best is None or model.best.users != model.scored_by:
        return pooled if model.scored_by else ""
    text = pooled if model.scored_by else _held_out_sentences(score, _metric(model), where)
    if model.best.criterion.needs_classes and model.best.criterion.value(score) is not None:
        text += f" It has {criterion_text(model.best.criterion, score)}."
    if model.labeller:
        text += f" {_about_labeller(model)}"
    return f"{text} {_comparison_with_best(model, score, model.best)}".rstrip()


def _about_labeller(model: RunModel) -> str:
    return (
        "Unless a person has labelled them, the training examples are model-labelled. "
        f"So this model can repeat mistakes of {model.labeller}. {_about_unknown_things(model)}"
    )


def _about_unknown_things(model: RunModel) -> str:
    """Say what the model answers for an example of no class."""
    manifest = model.manifest
    catch_all = None
    if isinstance(manifest, ArtifactManifest):
        catch_all = catch_all_of(manifest.model.classes, class_descriptions(manifest))
    if catch_all is None:
        return "It gives one of its classes also to an example that shows none of them."
    return (
        f'Its class "{catch_all}" stands for everything else. The model knows this class only from its training '
        "examples, so it can give another class to a thing that is unlike all of them."
    )


def _metric(model: RunModel) -> Measure:
    return AGREEMENT if model.labeller and not model.true_classes else metric_of(model.manifest.kind)


def _held_out_sentences(score: Score, metric: Measure, where: str) -> str:
    """Describe a score that the server has measured on its held-out examples."""
    text = f"{metric.name[0].upper()}{metric.name[1:]} on {where}: {metric.text(score.value)}"
    if error := MEAN_ERROR.text(score.mean_absolute_error):
        text += f", mean absolute error {error} in the unit of the label"
    text += f", {LOSS.named(LOSS.of(score))}."
    if means := means_text(score):
        text += f" Means over the classes: {means}."
    return text


def _comparison_with_best(model: RunModel, score: Score, best: ScoredRound) -> str:
    """Name the run's best model, with its score on the same examples as ``score``, or say that this is it."""
    criterion = best.criterion
    name = criterion.metric(_metric(model)).name
    if best.round != model.round:
        of_best = best.score if model.result is None else best.reported
        # `criterion_text` names every criterion except the default `Criterion()`, which is the accuracy or R².
        value = criterion_text(criterion, of_best)
        quality = f"an {name} of {value}" if criterion == Criterion() else value
        which = "the base model" if best.round == 0 else f"the one after {best.name}"
        sentence = f"The best model of this run is {which}, with {quality}."
        seems_better = criterion.merit(score) > criterion.merit(of_best)
        how = f"by {AUTO_NAME}" if best.is_auto else "on the validation split"
        return f"{sentence} It was selected {how}." if seems_better else sentence
    if model.result is not None:
        return "This is the best model of its run. It was selected on other examples, the validation split."
    if not model.has_choice or best.halves:
        return ""
    deciding = AUTO_NAME if best.is_auto else name
    return (
        f"This is the best model of its run. It was selected by its {deciding} on the same examples, so "
        f"expect a slightly {'lower' if criterion.is_more_better else 'higher'} {name} on new data."
    )
