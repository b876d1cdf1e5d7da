/**
 * The card with a model's confusion matrix on the held-out examples. Of many classes, it shows the most frequent ones.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { RunContents } from '../../runs/contents';
import { changes, type ClassChange, type ClassResults, mostFrequent } from '../../runs/details';
import { sum } from '../../runs/statistics';
import { toDecimals } from '../format';
import { MAX_CLASSES } from './class_measures';
import { hasFewExamples, widthFor } from './classes';
import { Card, Choice } from './elements';
import { Table } from './tables';

/** The column for all predicted classes that have no row. */
const OTHER_CLASSES = { index: -1, name: '(other)' };

/** A smaller share would be rounded to 0%, so its cell stays empty. */
const SMALLEST_SHOWN_SHARE = 0.005;

/**
 * The confusion matrix of the base model or of the trained one (`updated`). Without classes, the model estimates a
 * number, and the classes are ranges of that number.
 */
export function Confusion({ details, has }: { details: ClassResults; has: RunContents }): JSX.Element {
  const hasClasses = has.classes;
  const [model, setModel] = useState<'base' | 'updated'>('updated');
  const shown = mostFrequent(changes(details), MAX_CLASSES);
  // Percentages would mislead for a class with few examples, so all cells then show counts.
  const showsCounts = hasFewExamples(shown);
  const rows = details[model].confusion;
  const title = hasClasses ? 'Confusion matrix' : 'True and estimated values';
  /** Count the examples of the class `truth` that the model has predicted as the class at `index`. */
  const countOf = (truth: ClassChange, index: number): number => {
    if (index !== OTHER_CLASSES.index) return rows[truth.index]?.[index] ?? 0;
    return truth.examples - sum(shown.map((column) => countOf(truth, column.index)));
  };
  const hasOthers = shown.some((truth) => countOf(truth, OTHER_CLASSES.index) > 0);
  const columns = hasOthers ? [...shown, OTHER_CLASSES] : shown;
  const cell = (truth: ClassChange, { index, name }: typeof OTHER_CLASSES): JSX.Element => {
    const count = countOf(truth, index);
    const share = count / Math.max(1, truth.examples);
    const isShown = showsCounts ? count > 0 : share >= SMALLEST_SHOWN_SHARE;
    const number = showsCounts ? count : toDecimals(100 * share, 0);
    return (
      <td
        key={index}
        data-kind={index === truth.index ? 'right' : 'wrong'}
        style={{ '--share': share.toFixed(3) }}
        title={`${truth.name} predicted as ${name}: ${count} of ${truth.examples}`}
      >
        {isShown ? number : ''}
      </td>
    );
  };
  return (
    <Card
      title={title}
      id="confusion"
      class={widthFor(shown.length)}
      aside={
        !has.untrained_base && (
          <Choice
            label="Model"
            options={{ base: 'Base model', updated: 'Trained model' }}
            chosen={model}
            onChoose={setModel}
          />
        )
      }
    >
      <p class="lead">
        {hasClasses
          ? 'Each row is a label, each column a predicted class.'
          : 'Each row is a range of true values, each column a range of estimates.'}{' '}
        Numbers are {showsCounts ? 'counts' : 'percentages'} of the row's test examples.
      </p>
      <Table
        label={title}
        class="confusion"
        head={[{ text: null }, ...columns.map(({ name }) => ({ text: <span>{name}</span> }))]}
      >
        {shown.map((truth) => (
          <tr key={truth.index}>
            <th scope="row">{truth.name}</th>
            {columns.map((predicted) => cell(truth, predicted))}
          </tr>
        ))}
      </Table>
    </Card>
  );
}
