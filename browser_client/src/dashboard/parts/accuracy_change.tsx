/** Shows how a run has changed accuracies. The cards for classes and for users share these parts. */
import type { ComponentChildren, JSX } from 'preact';
import { changeText, counted, formatPoints, percent } from '../format';
import { shownChange, toneOfGain } from '../metric';

/** End a sentence about how many classes or users improved. */
export const GotBetter = ({ worse }: { worse: number }): JSX.Element => (
  <>
    got <b data-tone="gain">better</b>, {worse > 0 ? counted(worse) : 'none'} got{' '}
    {worse > 0 ? <b data-tone="loss">worse</b> : 'worse'}
  </>
);

interface AccuracyRowProps {
  /** Accuracy as a fraction of 1. */
  before: number;
  after: number;
  /** Text that explains the name when the pointer is on it. */
  title: string;
  /** With this number of examples, the row has counts instead of percentages. */
  examples?: number | null;
  /** The name of the row. */
  children: ComponentChildren;
}

/** A row of a table with an accuracy before and after a run: a ring and a dot, and a line that connects them. */
export function AccuracyRow({ before, after, title, examples = null, children }: AccuracyRowProps): JSX.Element {
  // The change is in percentage points or in examples. `shownChange` subtracts the rounded percentages, so that the
  // three numbers in the row agree.
  const change = Math.round(
    examples === null ? 100 * shownChange({ text: percent }, before, after) : examples * (after - before),
  );
  const tone = toneOfGain(after - before);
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
      <td data-tone={tone}>{formatPoints(change)}</td>
    </tr>
  );
}
