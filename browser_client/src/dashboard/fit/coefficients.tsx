/** The table of a fit's coefficients, in the units of the data's columns. */
import { Fragment, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { type Effect, FAMILIES, type FitResult } from '../../schemas/generated/results';
import { capital } from '../format';
import { Card, ExternalText } from '../parts/elements';
import { Table } from '../parts/tables';
import { saveFile } from '../save_file';
import { coefficientsCsv, INTERCEPT } from './csv';
import { blocksOf, comparisonOf } from './effects';
import { effectTexts, numberText, pText } from './numbers';
import { Row } from './table_rows';

const FILE = 'coefficients.csv';

/** A column of the table: its heading, its cell for an effect, and that for a reference category. */
interface Field {
  readonly name: string;
  readonly text: (effect: Effect) => string;
  readonly ofReference?: string;
}

function fieldsOf({ ratio, effects }: FitResult): Field[] {
  const isRatio = ratio !== '';
  const fields: Field[] = [
    { name: 'Estimate', text: ({ estimate }) => numberText(estimate), ofReference: '0' },
    { name: 'Standard error', text: ({ standard_error }) => numberText(standard_error) },
  ];
  if (isRatio)
    fields.push({ name: capital(ratio), text: (effect) => effectTexts(effect, true).value, ofReference: '1' });
  fields.push({ name: '95% interval', text: (effect) => effectTexts(effect, isRatio).interval });
  // An estimate that a penalty has shrunk has no p-value.
  if (effects.some(({ p_value }) => p_value !== null))
    fields.push({ name: 'p', text: (effect) => pText(effect.p_value) });
  return fields;
}

/** The card, with one table for each outcome. With more than two classes, each class but the first is an outcome. */
export function Coefficients({ result }: { result: FitResult }): JSX.Element {
  const [showsKnots, setShowsKnots] = useState(false);
  const hasKnots = result.effects.some(({ kind }) => kind === 'knot');
  const kinds: Effect['kind'][] = ['intercept', 'slope', 'level'];
  if (showsKnots) kinds.push('knot');
  const fields = fieldsOf(result);
  const save = (): void => saveFile(new Blob([coefficientsCsv(result)], { type: 'text/csv' }), FILE);
  const button = (
    <button type="button" class="mini" onClick={save}>
      Download {FILE}
    </button>
  );
  return (
    <Card title="Coefficients" id="coefficients" aside={button}>
      <p class="lead">
        An estimate is the change of {FAMILIES[result.family].scale} if all other columns stay the same.
        {result.ratio !== '' && ` The interval is that of the ${result.ratio}.`}
        {hasKnots && ' The curves show the effects of numbers.'}
      </p>
      {blocksOf(result, kinds).map(({ title, columns }) => (
        <Fragment key={title}>
          {title !== '' && (
            <h3>
              <ExternalText>{title}</ExternalText>
            </h3>
          )}
          <Table label={`Coefficients ${title}`} head={['Column', ...fields.map(({ name }) => name)]}>
            {columns.map((effects) => (
              <Column key={effects[0]!.column} effects={effects} fields={fields} />
            ))}
          </Table>
        </Fragment>
      ))}
      {hasKnots && (
        <button type="button" class="quiet more" aria-expanded={showsKnots} onClick={() => setShowsKnots(!showsKnots)}>
          {showsKnots ? 'Hide' : 'Show'} the knots of the curves
        </button>
      )}
    </Card>
  );
}

/** The rows for one column of the data: a single effect, or a heading with a row for each level or knot. */
function Column({ effects, fields }: { effects: readonly Effect[]; fields: readonly Field[] }): JSX.Element {
  const first = effects[0]!;
  const cells = (effect: Effect): string[] => fields.map(({ text }) => text(effect));
  // The intercept has no column name. The remark says what the effect compares, for a slope a step of 1 unit.
  if (effects.length === 1) {
    return <Row name={first.column || INTERCEPT} remark={comparisonOf(first, 1)} cells={cells(first)} />;
  }
  const referenceCells = fields.map(({ ofReference }) => ofReference ?? '');
  const reference = <Row name={first.reference} remark="(reference)" kind="level" cells={referenceCells} />;
  // If the reference is among the effects, its row keeps that position. Otherwise it comes first.
  const isReference = ({ level }: Effect): boolean => level === first.reference;
  return (
    <>
      <Row name={first.column} remark={first.unit} kind="heading" cells={fields.map(() => '')} />
      {!effects.some(isReference) && reference}
      {effects.map((effect) =>
        isReference(effect) ? reference : <Row name={effect.level} kind="level" cells={cells(effect)} />,
      )}
    </>
  );
}
