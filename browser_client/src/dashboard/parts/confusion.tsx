/**
 * Confusion matrix of the base model or the latest model. Of many classes, only the most frequent are shown. For a
 * quantity, the classes are ranges of it.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { changes, type ClassChange, type ClassResults, mostFrequent } from '../../runs/details';
import { Choice } from './choice';
import { MAX_CLASSES, widthFor } from './classes';
import { Card } from './small';

export function Confusion({ details, hasClasses }: { details: ClassResults; hasClasses: boolean }): JSX.Element {
  const [model, setModel] = useState<'base' | 'updated'>('updated');
  const shown = mostFrequent(changes(details), MAX_CLASSES);
  const rows = details[model].confusion;
  const title = hasClasses ? 'Confusion matrix' : 'True and estimated values';
  return (
    <Card
      title={title}
      id="confusion"
      class={widthFor(shown.length)}
      aside={
        <Choice
          label="Model"
          options={{ base: 'Base model', updated: 'Latest model' }}
          chosen={model}
          onChoose={setModel}
        />
      }
    >
      <p class="lead">
        {hasClasses
          ? 'Each row is a true class, each column a predicted class.'
          : 'Each row is a range of true values, each column a range of estimates.'}{' '}
        Numbers are percentages of the row's held-out examples.
      </p>
      <div class="scroll" role="group" tabIndex={0} aria-label={title}>
        <table class="confusion">
          <thead>
            <tr>
              <td />
              {shown.map(({ index, name }) => (
                <th scope="col" key={index}>
                  <span>{name}</span>
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <Row key={row.index} row={row} columns={shown} counts={rows[row.index] ?? []} />
            ))}
          </tbody>
        </table>
      </div>
    </Card>
  );
}

function Row({
  row,
  columns,
  counts,
}: {
  row: ClassChange;
  columns: readonly ClassChange[];
  counts: readonly number[];
}): JSX.Element {
  return (
    <tr>
      <th scope="row">{row.name}</th>
      {columns.map(({ index, name }) => {
        const share = (counts[index] ?? 0) / Math.max(1, row.examples);
        const kind = index === row.index ? 'right' : 'wrong';
        return (
          <td
            key={index}
            data-kind={kind}
            style={{ '--share': share.toFixed(3) }}
            title={`${row.name} predicted as ${name}: ${counts[index] ?? 0} of ${row.examples}`}
          >
            {share >= 0.005 ? Math.round(100 * share) : ''}
          </td>
        );
      })}
    </tr>
  );
}
