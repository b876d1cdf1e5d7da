/**
 * The cards that show how a run has changed the accuracy for its users. runs/user_results.ts computes the figures.
 *
 * A `UserSummary` describes the distribution of the users' accuracies with the base model (`before`) and with the model
 * of its `round` (`after`). If it is `personal`, each user was measured with a model of their own instead.
 */
import type { JSX } from 'preact';
import { useRef } from 'preact/hooks';
import { sleep } from '../../objects/requests';
import { shownChange } from '../../runs/chance';
import { changes, type ClassResults } from '../../runs/details';
import { chosenModel } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { needsMeasurement, summaryOf, userResults } from '../../runs/user_results';
import type { Distribution, UserAccuracy, UserSummary } from '../../schemas/generated/results';
import { useRunName } from '../context';
import { capital, counted, percent, quantity } from '../format';
import { type Loadable, useLoaded } from '../loading';
import { ACCURACY, metricIn, ownMetricIn } from '../metric';
import type { OpenRun } from '../model';
import { AccuracyRow } from './accuracy_change';
import { Card, ExternalText, Link, ReservedCards } from './elements';
import { Table } from './tables';

const MEASURED_ON: Readonly<Record<UserSummary['measured_on'], string>> = {
  'held-back': "each user's local test set",
  classes: "the test examples, weighted by the classes of each user's labels",
};
const ROWS: readonly (readonly [keyof Distribution & string, string])[] = [
  ['mean', 'Mean'],
  ['weighted_mean', 'Weighted mean'],
  ['standard_deviation', 'Standard deviation'],
  ['worst_tenth', 'Worst tenth'],
  ['best_tenth', 'Best tenth'],
];
/** Writes 12K for 12,000, which fits above a bar. */
const COMPACT_FORMAT = new Intl.NumberFormat('en', { notation: 'compact' });

interface Props {
  readonly run: OpenRun;
  /** The results by class. While those of the latest evaluation are loading, they are the previous ones. */
  readonly details: ClassResults | null;
  readonly isLoading: boolean;
}

/**
 * Return the summary of the users' accuracies. A report can contain one that fedbus measured at the end of the run.
 * Otherwise it is computed from the events, and the previous summary stays until the new one is ready.
 */
function useSummary({ run, details, isLoading }: Props): Omit<Loadable<UserSummary>, 'problem'> {
  const { playback } = run;
  // The report's summary (`run.measured`) is that of the run's end, so it does not apply to an earlier moment.
  const measured = playback.isLive ? run.measured : undefined;
  const round = chosenModel(playback.view)?.round;
  const evaluated = details && measured === undefined ? playback.latest('model.evaluated', round) : null;
  // The key is the position of the latest evaluation in the event stream. The ref keeps the previous key while that
  // evaluation's `details` are loading, because the summary would otherwise be computed from outdated ones.
  const key = useRef<string | null>(null);
  if (!isLoading) key.current = evaluated && String(evaluated.sequence);
  const keepsPrevious = true;
  const computed = useLoaded(
    key.current,
    async () => {
      const shownEvents = playback.entries.slice(0, playback.position);
      const letBrowserDraw = () => sleep(0);
      const results = await userResults(shownEvents, details, letBrowserDraw, round);
      return results && summaryOf(results);
    },
    keepsPrevious,
  );
  return { value: measured ?? computed.value, isLoading: isLoading || computed.isLoading };
}

export function UserResults(props: Props): JSX.Element | null {
  const { run } = props;
  const { value: summary, isLoading } = useSummary(props);
  const measure = measureName(run.playback.view, summary);
  if (summary === null) {
    if (needsMeasurement(run.playback.entries)) return <NotMeasured measure={measure} />;
    // Only a classifier will get a summary. Empty cards reserve its room, so that the page does not jump.
    return isLoading && run.playback.view.has.classes ? <ReservedCards /> : null;
  }
  return (
    <div class="columns">
      <Distributions measure={measure} summary={summary} />
      <Lowest summary={summary} evidence={evidenceOf(summary, props.details)} view={run.playback.view} />
    </div>
  );
}

/** Return the size of the smallest class: a weighted mean of classes is at least that exact. Return 0 if unknown. */
function evidenceOf(summary: UserSummary, details: ClassResults | null): number {
  if (summary.measured_on !== 'classes' || details === null) return 0;
  return Math.min(...changes(details).map(({ examples }) => examples));
}

function measureName(view: RunView, summary: UserSummary | null): string {
  const isOnHeldOut = summary === null || summary.measured_on === 'classes';
  return (isOnHeldOut ? metricIn(view) : ownMetricIn(view)).name;
}

function NotMeasured({ measure }: { measure: string }): JSX.Element {
  return (
    <Card title={`${capital(measure)} by user`} id="user-results">
      <p class="lead">
        Each user has a personal model, which the events of a run do not measure. The command <code>fedbus users</code>{' '}
        does.
      </p>
    </Card>
  );
}

function Distributions({ summary, measure }: { summary: UserSummary; measure: string }): JSX.Element {
  // `hostile` counts simulated attackers, who are left out. `wrong` is a share of the labels, and not a count.
  const { before, after, users, better, worse, hostile, unmeasured, wrong_labels: wrong } = summary;
  return (
    <Card title={`${capital(measure)} by user`} id="user-results">
      <p class="lead">
        {counted(better)} of {quantity(users, 'users')} score higher and {counted(worse)} lower, chance included.
        Measured on {MEASURED_ON[summary.measured_on]}.
        {summary.personal && ' After the run, each user has a personal model.'}
        {wrong > 0 && ` The run made ${percent(wrong)} of their labels wrong on purpose.`}
        {hostile > 0 && ` ${quantity(hostile, 'Byzantine users')} left out.`}
        {unmeasured > 0 && ` ${quantity(unmeasured, 'users')} without a result.`}
      </p>
      <Histogram measure={measure} summary={summary} />
      <Table label="Means and spread" head={[{ text: null }, 'Base', `Round ${summary.round}`, 'Points']}>
        {ROWS.map(([key, name]) => {
          const first = before[key] as number;
          const last = after[key] as number;
          return (
            <tr key={key}>
              <th
                scope="row"
                title={key === 'weighted_mean' ? 'Weighted by the numbers of labelled examples' : undefined}
              >
                {name}
              </th>
              <td>{percent(first, 1)}</td>
              <td>{percent(last, 1)}</td>
              <td>{ACCURACY.change(shownChange(ACCURACY, first, last))}</td>
            </tr>
          );
        })}
      </Table>
    </Card>
  );
}

/** The number of users in each of ten ranges of accuracy, with a bar for the base model and one for the newest. */
function Histogram({ summary, measure }: { summary: UserSummary; measure: string }): JSX.Element {
  const before = summary.before.histogram;
  const after = summary.after.histogram;
  const most = Math.max(...before, ...after);
  const bar = (count: number, kind: string): JSX.Element => (
    <i class={kind} style={{ height: `${(100 * count) / most}%` }}>
      {count > 0 && <b>{COMPACT_FORMAT.format(count)}</b>}
    </i>
  );
  return (
    <figure class="accuracies">
      <div class="histogram" role="img" aria-label={`Number of users by ${measure}; the table has the means`}>
        {after.map((count, index) => (
          <span
            key={index}
            title={`${10 * index} to ${10 * (index + 1)}%: ${before[index]} users before, ${count} after`}
          >
            {bar(before[index]!, 'before')}
            {bar(count, 'after')}
          </span>
        ))}
      </div>
      <div class="ticks" aria-hidden="true">
        {[0, 20, 40, 60, 80, 100].map((tick) => (
          <span key={tick}>{tick}%</span>
        ))}
      </div>
      <figcaption>
        <span>Users by {measure}</span>
        <span class="names">
          <span class="before">base model</span>{' '}
          <span class="after">{summary.personal ? 'personal models' : `round ${summary.round}`}</span>
        </span>
      </figcaption>
    </figure>
  );
}

function Lowest({ summary, view, evidence }: { evidence: number; summary: UserSummary; view: RunView }): JSX.Element {
  const { lowest } = summary;
  const measure = measureName(view, summary);
  return (
    <Card title={`Users with the lowest ${measure}`} id="lowest-users">
      <p class="lead">
        The ring marks the base model, the dot{' '}
        {summary.personal ? "the user's personal model" : `that of round ${summary.round}`}.
      </p>
      <Table
        class="classes"
        isHeadUnseen
        head={['User', `${capital(measure)} with the base model and the trained model`, 'Change in percentage points']}
      >
        {lowest.map((user) => (
          <UserRow key={user.user} result={user} evidence={evidence} view={view} />
        ))}
      </Table>
    </Card>
  );
}

function UserRow({ result, view, evidence }: { evidence: number; result: UserAccuracy; view: RunView }): JSX.Element {
  const run = useRunName();
  const { user, examples, before, after } = result;
  // The name links to the user's latest task, if there is one.
  const round = [...view.rounds.values()].reverse().find(({ tasks }) => tasks.has(user))?.round;
  return (
    <AccuracyRow before={before} after={after} evidence={evidence} title={quantity(examples, 'labelled examples')}>
      {round === undefined ? (
        <ExternalText>{user}</ExternalText>
      ) : (
        <Link to={{ view: 'user', run, round, user }}>{user}</Link>
      )}
    </AccuracyRow>
  );
}
