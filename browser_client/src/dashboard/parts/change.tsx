/** A figure with the value of a metric, and its difference from that of another model: "74.2% +3.1". */
import type { JSX } from 'preact';
import { judgedChange, type Metric } from '../metric';
import { Figure } from './elements';

interface Props {
  readonly metric: Metric;
  readonly label: string;
  readonly value: number | null | undefined;
  /** The value of the other model. */
  readonly before: number | null | undefined;
  /** The number of examples behind each value, or 0 if it is unknown. */
  readonly examples: number;
  /** The name of the other model, unless the text around the figure has it. */
  readonly against?: string | undefined;
}

export function Change({ metric, label, value = null, before = null, examples, against }: Props): JSX.Element {
  const change = value === null || before === null ? null : judgedChange(metric, before, value, examples);
  return (
    <Figure
      value={
        <>
          {metric.text(value)} {change !== null && <small data-tone={change.tone}>{change.text}</small>}
        </>
      }
      label={against === undefined ? label : `${label}, against ${against}`}
    />
  );
}
