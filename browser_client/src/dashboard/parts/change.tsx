/** A figure with the value of a metric, and its difference from that of another model: "74.2% +3.1". */
import type { JSX } from 'preact';
import { type Metric, shownChange, toneOf } from '../metric';
import { Figure } from './elements';

interface Props {
  readonly metric: Metric;
  readonly label: string;
  readonly value: number | null | undefined;
  /** The value of the other model. */
  readonly before: number | null | undefined;
  /** The name of the other model, unless the text around the figure has it. */
  readonly against?: string | undefined;
}

export function Change({ metric, label, value = null, before = null, against }: Props): JSX.Element {
  // Subtract the rounded values, so that the difference matches the numbers on the page.
  const change = value === null || before === null ? null : shownChange(metric, before, value);
  return (
    <Figure
      value={
        <>
          {metric.text(value)}{' '}
          {change !== null && (
            <small data-tone={toneOf(metric, change)}>{change === 0 ? '±0' : metric.change(change)}</small>
          )}
        </>
      }
      label={against === undefined ? label : `${label}, against ${against}`}
    />
  );
}
