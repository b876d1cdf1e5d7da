/**
 * Shows Table 1 of a medical paper, which describes the rows of a fit: pooled, and for each site that has sent a
 * description of its own.
 */
import type { JSX } from 'preact';
import type { Characteristic } from '../../schemas/generated/events';
import { counted } from '../format';
import { Card } from '../parts/elements';
import { Table, useFirstRows } from '../parts/tables';
import { inGroups } from './drawing';
import { grouped } from './effects';
import type { Paper } from './paper';
import { cellsOf, type Source } from './small_cells';
import { Row } from './table_rows';

/** Most columns of values that fit across a printed page. Further sites continue in another table. */
const MOST_COLUMNS = 6;
/** Columns to show at first. More tables would push the coefficients far down. */
const FIRST_COLUMNS = 2 * MOST_COLUMNS;

export function Description({ paper }: { paper: Paper }): JSX.Element {
  const pooled = paper.result.description;
  const isMerged = paper.sites.some((site) => site.mergesValues);
  const sources: Source[] = [{ name: paper.isAtSites ? 'All sites' : 'All rows', description: pooled, isMerged }];
  for (const { name, evaluation, mergesValues } of paper.sites) {
    if (evaluation?.description) sources.push({ name, description: evaluation.description, isMerged: mergesValues });
  }
  // Each cell depends on all sources, also on those that are not shown yet.
  const columns = grouped(pooled.lines, ({ column }) => column).map((lines) => ({
    lines,
    cells: cellsOf(lines, sources, paper.minimum),
  }));
  const hidesCells = columns.some(({ cells }) => cells.flat().includes(`< ${paper.minimum}`));
  // Some fits also use the rows that sites hold out for scoring. A simulation, which has no sites, never does.
  const includesHeldOut = paper.usesAllRows && paper.isAtSites;
  const [shown, moreButton] = useFirstRows(sources, FIRST_COLUMNS, 'columns');
  return (
    <Card title="Rows in the fit (Table 1)" id="description">
      <p class="lead">
        Numbers have their mean (SD), and categories n (%).
        {!includesHeldOut && ' Test rows are not included.'}
        {isMerged && ' A site counts a value that is too rare for its rules as a frequent one.'}
        {hidesCells && ` Counts below ${paper.minimum} are hidden, and so are those from which they would follow.`}
        {paper.isMasked && paper.sites.length > 0 && ' Secure aggregation hides the values of single sites.'}
      </p>
      {inGroups(shown, MOST_COLUMNS).map((group, index) => (
        <Part
          key={index}
          columns={columns}
          sources={group}
          first={index * MOST_COLUMNS}
          incomplete={pooled.incomplete}
        />
      ))}
      {moreButton}
    </Card>
  );
}

/** The lines for one column of the data, and their cells [line][source]. */
interface DataColumn {
  readonly lines: readonly Characteristic[];
  readonly cells: readonly (readonly string[])[];
}

interface PartProps {
  readonly columns: readonly DataColumn[];
  readonly sources: readonly Source[];
  /** The index of its first source among all. */
  readonly first: number;
  /** The pooled rows that are left out. */
  readonly incomplete: number;
}

/** One table, with a column for each of some sources. */
function Part({ columns, sources, first, incomplete }: PartProps): JSX.Element {
  const descriptions = sources.map(({ description }) => description);
  const counts = (key: 'rows' | 'incomplete'): string[] => descriptions.map((description) => counted(description[key]));
  return (
    <Table
      label="Rows in the fit"
      style={{ '--sources': sources.length }}
      head={['Characteristic', ...sources.map(({ name }) => name)]}
    >
      <Row name="Rows" kind="total" cells={counts('rows')} />
      {incomplete > 0 && <Row name="Incomplete rows" remark="left out" cells={counts('incomplete')} />}
      {columns.map(({ lines, cells }, index) => (
        <Column key={index} lines={lines} cells={cells.map((ofLine) => ofLine.slice(first, first + sources.length))} />
      ))}
    </Table>
  );
}

/** The table's lines for one column of the data. Each has either a mean, or the count of one level (category). */
function Column({ lines, cells }: DataColumn): JSX.Element {
  const first = lines[0]!;
  // Several levels get a heading above them. A mean or a single level shares its row with the column's name.
  const hasHeading = first.mean === null && lines.length > 1;
  const skipped = hasHeading ? 0 : 1;
  return (
    <>
      {hasHeading ? (
        <Row name={first.column} kind="heading" cells={cells[0]!.map(() => '')} />
      ) : (
        <Row name={first.column} remark={first.level && `= ${first.level}`} cells={cells[0]!} />
      )}
      {lines.slice(skipped).map((line, index) => (
        <Row key={index} name={line.level} kind="level" cells={cells[skipped + index]!} />
      ))}
    </>
  );
}
