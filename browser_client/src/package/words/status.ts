/** Tells a visitor what has become of their answers. */
import type { VisitorStatus } from '../api';
import type { STATUS } from './english';
import type { Wording } from './wording';

const MODEL_KEYS = { waiting: 'modelWaiting', coming: 'modelComing', here: 'modelHere' } as const;

/**
 * Return up to three sentences: where the `answers` are, whether the `model` that learns from them is ready, and why no
 * further answers can count (`end`).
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
