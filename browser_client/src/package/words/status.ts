/** Tells a visitor what has become of their answers. */
import type { VisitorStatus } from '../api';
import type { STATUS } from './english';
import type { Wording } from './wording';

const MODEL_KEYS = {
  waiting: 'modelWaiting',
  coming: 'modelComing',
  withheld: 'modelWithheld',
  here: 'modelHere',
} as const;

/**
 * Return up to four sentences: where the `answers` are, whether the `model` that learns from them is ready, how many
 * were `dropped`, and why no further answers can count (`end`).
 */
export function statusText(status: VisitorStatus, { text }: Pick<Wording<keyof typeof STATUS>, 'text'>): string {
  const { answers, arrived, dropped, model, missing, end } = status;
  const sentences = [
    answers && text(answers, { count: arrived }),
    model && text(MODEL_KEYS[model], { count: missing }),
    dropped > 0 && text('dropped', { count: dropped }),
    end && text(end),
  ];
  return sentences.filter(Boolean).join(' ');
}
