/** Puts the parts of a run into words for people: its rounds, models, users, examples and training settings. */
import { traitsOf } from '../runs/contents';
import type { RunView } from '../runs/run_view';
import type { Pool } from '../runs/visitors';
import type { HeadCounts } from '../schemas/generated/events';
import { quantity, toSignificant } from './format';

/** Name a round in the middle of a sentence. */
export const roundName = (round: number): string => (round === 0 ? 'the base model' : `round ${round}`);

export const modelName = (round: number): string => (round === 0 ? roundName(0) : `the model of round ${round}`);

export const roundRange = ({ first, last }: Pick<Pool, 'first' | 'last'>, noun = 'round'): string =>
  first === last ? `${noun} ${last}` : `${noun}s ${first} to ${last}`;

/** Say what is in a model of owners who label their photos: "82 photos of 2 owners". */
export const contentsText = ({ answers, sites }: HeadCounts): string =>
  `${quantity(answers, 'photos')} of ${quantity(sites.length, 'owners')}`;

/**
 * Describe what an accuracy that a website's visitors have reported rests on: "60 new examples in rounds 3 to 4".
 * Masked updates hide their numbers of examples (`has.user_figures` is false), so the pool then counts updates.
 */
export function poolText({ has }: RunView, pool: Pool): string {
  const masked = `the examples of ${quantity(pool.count, 'masked updates')}`;
  return `${has.user_figures ? quantity(pool.count, 'new examples') : masked} in ${roundRange(pool)}`;
}

/** Return a user's name for display. The place "place-2-r16" is shown as "Update 2". */
export const userName = (user: string): string => user.replace(/^place-(\d+)-r\d+$/, 'Update $1');

/** Put the name in a model's manifest into words. Its last word says which layers train: "fashion-vit lora:8". */
export function modelText(name: string): string {
  return name
    .replace(/^suggested /, 'A new model for this data ')
    .replace(/ full$/, ', with all layers trained')
    .replace(/ head$/, ', with only its head trained')
    .replace(/ lora(:\d+)?$/, ', with small adapters trained');
}

/** JavaScript writes smaller numbers with an exponent. */
const SMALLEST_DECIMAL = 0.000001;

/** Explain a learning rate in a sentence, without an exponent. */
export function learningRateText(rate: number): string {
  const size = rate < SMALLEST_DECIMAL ? `almost zero: below ${SMALLEST_DECIMAL}` : toSignificant(rate);
  return `The size of a training step (learning rate) is ${size}.`;
}

const STRATEGY_TEXTS = new Map([
  ['fedavg', 'Federated averaging'],
  ['class-sums', 'Class sums'],
]);

/** Name a strategy. Most keep the name of their setting. */
export const strategyText = (strategy: string): string => STRATEGY_TEXTS.get(strategy) ?? strategy;

/** Return the noun for the examples of a task type. */
export const thingsOf = (kind: string): string => (traitsOf(kind).images ? 'images' : 'examples');
