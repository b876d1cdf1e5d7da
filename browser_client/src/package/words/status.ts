/** Tells a visitor what has become of their answers. */
import type { VisitorStatus } from '../api';
import type { STATUS } from './english';
import type { Wording } from './wording';

type StatusWording = Pick<Wording<keyof typeof STATUS>, 'text' | 'language'>;

const MODEL_KEYS = {
  waiting: 'modelWaiting',
  coming: 'modelComing',
  withheld: 'modelWithheld',
  here: 'modelHere',
} as const;
const MS_PER_MINUTE = 60_000;

/**
 * Return up to four sentences: where the `answers` are, whether the `model` that learns from them is ready, how many
 * were `dropped`, and why no further answers can count (`end`).
 */
export function statusText(status: VisitorStatus, wording: StatusWording): string {
  const { text } = wording;
  const { answers, arrived, dropped, end } = status;
  const sentences = [
    answers && text(answers, { count: arrived }),
    modelText(status, wording),
    dropped > 0 && text('dropped', { count: dropped }),
    end && text(end),
  ];
  return sentences.filter(Boolean).join(' ');
}

function modelText({ model, missing, dueAt }: VisitorStatus, { text, language }: StatusWording): string | null {
  if (model === null) return null;
  if (dueAt === null) return text(MODEL_KEYS[model], { count: missing });
  // A period lasts at most a day, so the time needs no date. Rounding it up keeps "by" true.
  const minute = new Date(Math.ceil(dueAt / MS_PER_MINUTE) * MS_PER_MINUTE);
  const time = minute.toLocaleTimeString(language, { timeStyle: 'short' });
  return text(missing > 0 ? 'modelDueIf' : 'modelDue', { count: missing, time });
}
