/**
 * Tells the visitor of a website what has become of their answers, the examples that they have labelled for training.
 */
import type { VisitorStatus } from '../api';
import type { STATUS } from './english';
import type { Wording } from './wording';

const MODEL_KEYS = { waiting: 'modelWaiting', coming: 'modelComing', here: 'modelHere' } as const;

/**
 * Return up to three sentences: where the `answers` are, whether the `model` that learns from them is ready, and why no
 * further answers can count (`end`). Each of these fields selects a phrase, or is null if there is nothing to say.
 * `arrived` counts the accepted answers, and `missing` the visitors for whom the round still waits.
 */
export function statusText(status: VisitorStatus, { text }: Pick<Wording<keyof typeof STATUS>, 'text'>): string {
  const { answers, arrived, model, missing, end } = status;
  const sentences = [
    answers && text(answers, { count: arrived }),
    model && text(MODEL_KEYS[model], { count: missing }),
    end && text(end),
  ];
  return sentences.filter(Boolean).join(' ');
}
