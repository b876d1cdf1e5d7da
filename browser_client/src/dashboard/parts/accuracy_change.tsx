/** Shows how a run has changed accuracies. The cards for classes and for users share these parts. */
import type { ComponentChildren, JSX } from 'preact';
import { NO_CLEAR_CHANGE, verdictOn } from '../../runs/chance';
import { changeText, signedCount } from '../format';
import { wholePointsText } from '../metric';

interface AccuracyRowProps {
  /** Accuracy as a fraction of 1. */
  before: number;
  after: number;
  /** Text that explains the name when the pointer is on it. */
  title: string;
  /** With this number of examples, the row has counts instead of percentages. */
  examples?: number | null;
  /** The number of examples that decides whether the change is clear, or 0 if it is unknown. */
  evidence: number;
  /** The name of the row. */
  children: ComponentChildren;
}

/** A row of a table with an accuracy before and after a run: a ring and a dot, and a line that connects them. */
export function AccuracyRow(props: AccuracyRowProps): JSX.Element {
  const { before, after, title, examples = null, evidence, children } = props;
  const change =
    examples === null ? wholePointsText(before, after) : signedCount(Math.round(examples * (after - before)));
  const tone = verdictOn('share', before, after, evidence);
  const left = 100 * Math.min(before, after);
  const right = 100 * Math.max(before, after);
  return (
    <tr>
      <th scope="row" title={title}>
        {children}
      </th>
      <td>
        <div class="change">
          <div class="dumbbell" data-tone={tone} aria-hidden="true">
            <i class="between" style={{ left: `${left}%`, width: `${right - left}%` }} />
            <i class="before" style={{ left: `${100 * before}%` }} />
            <i class="after" style={{ left: `${100 * after}%` }} />
          </div>
          <span>{changeText(before, after, examples)}</span>
        </div>
      </td>
      <td data-tone={tone} title={tone === 'unclear' ? NO_CLEAR_CHANGE : undefined}>
        {change}
      </td>
    </tr>
  );
}
