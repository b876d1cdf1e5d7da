/**
 * Shows the scores of a fit, and compares them for each site with those of the site's model alone. A simulation has no
 * sites, and gets a single row.
 */
import type { JSX } from 'preact';
import { shownChange } from '../../runs/chance';
import { valueIn } from '../../runs/criterion';
import type { RunView } from '../../runs/run_view';
import type { Score } from '../../schemas/generated/events';
import { capital, counted, NONE } from '../format';
import { fitCriterion, metricBy } from '../metric';
import { Card, ExternalText } from '../parts/elements';
import { Table } from '../parts/tables';
import type { Paper, PaperSite } from './paper';
import { Row } from './table_rows';

export function Scores({ paper, view }: { paper: Paper; view: RunView }): JSX.Element {
  const { sites, evaluation: pooled } = paper;
  const criterion = fitCriterion(view.has);
  // The metric calls the AUC a mean over the classes. Two classes have the same AUC, so the word "mean" is dropped.
  const metric = metricBy(criterion, view.kind);
  const name = paper.result.classes.length === 2 ? 'AUC' : capital(metric.name);
  const valueOf = (score: Score | null | undefined): number | null => valueIn(score, criterion, criterion);
  const cellsOf = ({ evaluation }: PaperSite): string[] => {
    const together = valueOf(evaluation?.score);
    const alone = valueOf(evaluation?.alone);
    // Earlier versions recorded a negative R² as 0, so a difference to a score of 0 would be wrong.
    const difference = together && alone ? metric.change(shownChange(metric, alone, together)) : NONE;
    const rows = evaluation?.examples ? counted(evaluation.examples) : NONE;
    return [rows, metric.text(together), metric.text(alone), difference];
  };
  const pooledCells = [pooled ? counted(pooled.images) : NONE, metric.text(valueOf(pooled?.updated))];
  const isPartial = pooled !== undefined && pooled.users.length < view.users;
  const areComplete = paper.isAtSites ? paper.usesAllRows : Boolean(view.simulated?.incomplete_rows);
  return (
    <Card title="Scores" id="scores">
      <p class="lead">
        {name} on {areComplete && 'complete '}test rows. {sites.length > 0 && explanation(paper)}
        {pooled === undefined && ` The model has no pooled score${view.finished_at === null ? ' yet' : ''}.`}
      </p>
      {sites.length === 0 ? (
        <Table label="Scores" head={['Model', 'Test rows', name]}>
          <Row name={`All ${paper.isAtSites ? 'sites' : 'users'} together`} cells={pooledCells} />
        </Table>
      ) : (
        <Table label="Scores" head={['Site', 'Rows', 'Together', 'Local-only', 'Gain']}>
          {sites.map((site) => (
            <Row key={site.name} name={site.name} cells={cellsOf(site)} />
          ))}
          <Row
            name={isPartial ? `${pooled.users.length} of ${view.users} sites` : 'All sites'}
            kind="total"
            cells={[...pooledCells, '', '']}
          />
        </Table>
      )}
      {sites
        .filter(({ remark }) => remark !== '')
        .map((site) => (
          <p key={site.name} class="lead">
            <b>{site.name}:</b> <ExternalText>{site.remark}</ExternalText>.
          </p>
        ))}
    </Card>
  );
}

/** Explain the columns "Together" and "Alone". With `usesAllRows`, the published model has seen the held-out rows. */
function explanation({ usesAllRows }: Paper): string {
  const together = usesAllRows
    ? 'The estimates use all complete rows, so for “together” a site scores the model refitted without its own test rows.'
    : '“Together” is the model above, which has not seen these rows.';
  return `${together} “Local-only” is the same kind of model from the site's own training rows.`;
}
