/** Shows a model's prediction in `<fedbus-client>`, worded by how sure the model is. */
import type { About, Example, Prediction } from '../api';
import type { CORRECTING } from '../words/english';
import type { Wording } from '../words/wording';
import { h } from './dom';
import type { PredictionDetail } from './events';

/** Below this probability, a prediction is shown as a guess. The better of two classes always reaches 0.5. */
const SURE_SCORE = 0.6;
/**
 * A model is new while it has learned from fewer answers per class than this. Its probabilities are then less reliable,
 * so a prediction has to reach `SURE_SCORE_IF_NEW`.
 */
const FEW_ANSWERS = 5;
const SURE_SCORE_IF_NEW = 0.8;
const SHOWN_CLASSES = 3;
const SHOWN_DIGITS = 4;

type Names = Pick<Wording<never>, 'name' | 'number'>;

/** Return a prediction as text: the name of its class, or the rounded `value` of a regression. */
export const predictionText = ({ label, value }: Prediction, wording: Names): string =>
  value === undefined ? wording.name(label) : wording.number(value, { maximumSignificantDigits: SHOWN_DIGITS });

/** Return the row with the probability of a class. */
export function bar({ label, score }: Prediction, isBest: boolean, wording: Names): Node {
  const name = h('span', '', {}, wording.name(label));
  const meter = h('progress', 'progress', { value: score, ariaHidden: 'true' });
  const percent = h('span', '', {}, wording.number(score, { style: 'percent' }));
  return h('div', `prediction ${isBest ? 'best' : ''}`, {}, name, meter, percent);
}

/** Return the key of the phrase that marks a prediction as doubtful, or null if it is not. */
export function doubtAbout(
  { score, value }: Prediction,
  { classes, answers }: Pick<About, 'classes' | 'answers'>,
): 'guessing' | 'unsure' | null {
  // A regression has no probability, so its estimate is doubted only if the model has learned nothing yet.
  if (value !== undefined) return answers === 0 ? 'guessing' : null;
  const isNew = answers !== undefined && answers < FEW_ANSWERS * classes.length;
  if (isNew) return score < SURE_SCORE_IF_NEW ? 'guessing' : null;
  return score < SURE_SCORE ? 'unsure' : null;
}

/** Return the detail of the event `fedbus-prediction`. It has copies, since the page may sort or change them. */
export function predictionDetail(example: Example, predictions: readonly Prediction[], about: About): PredictionDetail {
  const best = predictions[0]!;
  const isGuess = best.isCut || doubtAbout(best, about) !== null;
  return { ...best, example, predictions: structuredClone(predictions), isGuess };
}

/** Return the warning that the end of a text was not read, if that is so. */
export const cutWarning = ({ isCut }: Prediction, { text }: Wording<'textCut'>): Node[] =>
  isCut ? [h('small', 'cut', {}, text('textCut'))] : [];

/**
 * Return the nodes that show the predictions, of which the first is the best. `before` is what an earlier model said
 * about the same example.
 */
export function verdict(
  predictions: readonly Prediction[],
  about: About,
  before: string | undefined,
  wording: Wording<keyof typeof CORRECTING>,
): Node[] {
  const best = predictions[0]!;
  const predicted = predictionText(best, wording);
  const doubt = doubtAbout(best, about);
  const plainLead = before === undefined ? 'says' : 'saysNow';
  const lead = doubt ?? plainLead;
  const nodes: Node[] = [
    h('small', doubt ? 'doubt' : '', {}, wording.text(lead)),
    h('strong', doubt ? 'answer guess' : 'answer', {}, predicted),
  ];
  if (before !== undefined && before !== predicted) {
    nodes.push(h('small', '', {}, wording.text('saidBefore', { answer: before })));
  }
  if (best.value === undefined) {
    const bars = predictions.slice(0, SHOWN_CLASSES).map((prediction) => bar(prediction, false, wording));
    nodes.push(h('div', 'predictions', {}, ...bars));
  }
  return [...nodes, ...cutWarning(best, wording)];
}
