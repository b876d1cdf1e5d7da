/**
 * Shows Table 1 of a medical paper, which describes the rows that a regression model (a "fit") was estimated from. It
 * has a column for the pooled rows, and one for each site, such as a hospital, that has sent a description of its own.
 */
import type { JSX } from 'preact';
import type { Characteristic, RowsDescription } from '../../schemas/generated/events';
import { counted } from '../format';
import { Card } from '../parts/elements';
import { Table, useFirstRows } from '../parts/tables';
import { characteristicText } from './characteristics';
import { inGroups } from './drawing';
import { grouped } from './effects';
import type { Paper } from './paper';
import { Row } from './table_rows';

/** Most columns of values that fit across a printed page. Further sites continue in another table. */
const MOST_COLUMNS = 6;
/** Columns to show at first. More tables would push the coefficients far down. */
const FIRST_COLUMNS = 2 * MOST_COLUMNS;

/** A column of the table: the pooled rows, or those of one site. */
interface Source {
  readonly name: string;
  readonly description: RowsDescription;
}

export function Description({ paper }: { paper: Paper }): JSX.Element {
  const pooled = paper.result.description;
  const sources: Source[] = [{ name: paper.sites.length > 0 ? 'All sites' : 'All rows', description: pooled }];
  for (const { name, evaluation } of paper.sites) {
    if (evaluation?.description) sources.push({ name, description: evaluation.description });
  }
  // Some fits also use the rows that sites hold out for scoring. A simulation, which has no sites, never does.
  const includesHeldOut = paper.usesAllRows && paper.sites.length > 0;
  const [shown, moreButton] = useFirstRows(sources, FIRST_COLUMNS, 'columns');
  return (
    <Card title="Table 1. Rows in the fit" id="description">
      <p class="lead">
        Numbers have their mean (SD), and categories n (%).
        {!includesHeldOut && ' Held-out rows are not included.'}
        {sources.length > 1 && ' A site counts a value that is too rare for its rules as a frequent one.'}
        {paper.isMasked && paper.sites.length > 0 && ' Masks hide the values of single sites.'}
      </p>
      {inGroups(shown, MOST_COLUMNS).map((group, index) => (
        <Part key={index} pooled={pooled} sources={group} />
      ))}
      {moreButton}
    </Card>
  );
}

/** One table, with a column for each source. The pooled description decides which lines it has. */
function Part({ pooled, sources }: { pooled: RowsDescription; sources: readonly Source[] }): JSX.Element {
  const descriptions = sources.map(({ description }) => description);
  const counts = (key: 'rows' | 'incomplete'): string[] => descriptions.map((description) => counted(description[key]));
  return (
    <Table
      label="Rows in the fit"
      style={{ '--sources': sources.length }}
      head={['Characteristic', ...sources.map(({ name }) => name)]}
    >
      <Row name="Rows" kind="total" cells={counts('rows')} />
      {pooled.incomplete > 0 && <Row name="Incomplete rows" remark="left out" cells={counts('incomplete')} />}
      {grouped(pooled.lines, ({ column }) => column).map((lines, index) => (
        <Column key={index} lines={lines} descriptions={descriptions} />
      ))}
    </Table>
  );
}

/** The table's lines for one column of the data. Each has either a mean, or the count of one level (category). */
function Column(props: { lines: readonly Characteristic[]; descriptions: readonly RowsDescription[] }): JSX.Element {
  const { lines, descriptions } = props;
  const first = lines[0]!;
  const cells = (line: Characteristic): string[] =>
    descriptions.map((description) => characteristicText(line, description));
  // Several levels get a heading above them. A mean or a single level shares its row with the column's name.
  const hasHeading = first.mean === null && lines.length > 1;
  return (
    <>
      {hasHeading ? (
        <Row name={first.column} kind="heading" cells={descriptions.map(() => '')} />
      ) : (
        <Row name={first.column} remark={first.level && `= ${first.level}`} cells={cells(first)} />
      )}
      {lines.slice(hasHeading ? 0 : 1).map((line, index) => (
        <Row key={index} name={line.level} kind="level" cells={cells(line)} />
      ))}
    </>
  );
}
