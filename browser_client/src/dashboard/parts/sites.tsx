/** The sites of a run: who is connected, who is awaited, and what each reaches together with the others and alone. */
import type { JSX } from 'preact';
import { isMoreBetter } from '../../runs/criterion';
import { owedBy, problemOf, type RealUser, userCurves } from '../../runs/real_users';
import { currentRound, roundsDone, roundsNeeded } from '../../runs/run_view';
import { WITHHELD } from '../../schemas/generated/events';
import type { SiteState } from '../../schemas/generated/gateway';
import { useModel, useRunName } from '../context';
import { asSentence, capital, counted, quantity, roundName, stateOf } from '../format';
import { criteriaOf, metricBy, reportedCriteria } from '../metric';
import type { OpenRun } from '../model';
import { newRun } from '../route';
import { Change } from './change';
import { lastRoundOfAxis, LineChart, useCriterion } from './charts';
import { Card, Chip, ExternalText, Figure, Link } from './elements';
import { useFirstRows } from './tables';

/** Number of sites to show at first. */
const MAX_SITES = 8;
/** Height of a site's chart, in pixels. */
const CHART_HEIGHT = 130;

/** Return each site's connection. The map is empty for a file, the past, an ended run, and a token for one run. */
export function useConnections({ feed, playback }: OpenRun): ReadonlyMap<string, SiteState['state']> {
  const { sites } = useModel();
  const isNow = feed !== null && playback.isLive && playback.view.finished_at === null;
  return new Map(isNow ? sites.map(({ site, state }) => [site, state]) : []);
}

/** Count the sites in each state: "3 connected, 1 away". */
const tally = (states: readonly (string | undefined)[]): string =>
  ['connected', 'away', 'revoked']
    .flatMap((state) => (states.includes(state) ? `${states.filter((each) => each === state).length} ${state}` : []))
    .join(', ');

/** Say what a site has yet to approve, or has refused. */
function openDecisions({ withheld, undecided, declined }: Omit<SiteState, 'site' | 'state'>): string[] {
  const texts = [];
  if (withheld) texts.push(`its newest summary ${WITHHELD[withheld]}`);
  if (undecided > 0) texts.push(`it has yet to decide on ${quantity(undecided, 'runs')}`);
  if (declined > 0) texts.push(`it has refused ${quantity(declined, 'runs')}`);
  return texts;
}

/** The sites that the gateway has invited, if there are any. */
export function InvitedSites(): JSX.Element | null {
  const { sites } = useModel();
  if (sites.length === 0) return null;
  return (
    <Card title="Invited sites" id="invited" aside={<span class="soft">{tally(sites.map(({ state }) => state))}</span>}>
      <ul class="plain invited">
        {sites.map(({ site, state, ...details }) => (
          <li key={site}>
            <b>{site}</b> <Chip kind={state}>{details.expired ? 'expired' : state}</Chip>
            {openDecisions(details).map((text) => (
              <small key={text}> {asSentence(text)}</small>
            ))}
          </li>
        ))}
      </ul>
      <p class="lead">
        <Link to={newRun('sites')}>Start a run at these sites</Link>
      </p>
    </Card>
  );
}

/** Show all sites or `only` one, as they are now or after the round `until`. */
export function Sites({ run, until, only }: { run: OpenRun; until?: number; only?: string }): JSX.Element {
  const { view } = run.playback;
  const connections = useConnections(run);
  const [criterion, choice] = useCriterion([view], [...new Set([...reportedCriteria(view), ...criteriaOf([view])])]);
  const sites = [...view.real_users.values()].filter(({ user }) => user === (only ?? user));
  const isWell = ({ user, joined }: RealUser): boolean =>
    joined?.problem === null && (connections.get(user) ?? 'connected') === 'connected';
  // A shortened list must not hide the sites that need attention.
  if (sites.length > MAX_SITES) sites.sort((a, b) => Number(isWell(a)) - Number(isWell(b)));
  const [shown, more] = useFirstRows(sites, MAX_SITES, 'sites');
  const has = (what: 'score' | 'alone'): boolean =>
    !view.has.fit && sites.some(({ evaluations }) => [...evaluations.values()].some((data) => data[what] !== null));
  const aside = (
    <div class="tools">
      {until === undefined && <span class="soft">{tally(sites.map(({ user }) => connections.get(user)))}</span>}
      {!view.has.fit && choice}
    </div>
  );
  return (
    <Card title={only === undefined ? 'Sites' : 'At this site'} id="sites" aside={aside}>
      <p class="lead">
        {has('score') && `${capital(metricBy(criterion, view.kind).name)} on each site's own held-out examples. `}
        {has('alone') &&
          `“Together” is the run's model. The small number compares it with the ${isMoreBetter(criterion) === null ? 'latest' : 'best'} round that the site has trained alone${isMoreBetter(criterion) === null ? '' : ', which favours training alone'}.`}
      </p>
      <ul class="plain sites">
        {shown.map((site) => (
          <Site key={site.user} {...{ run, site, criterion, until }} connection={connections.get(site.user)} />
        ))}
      </ul>
      {more}
    </Card>
  );
}

interface SiteProps {
  readonly run: OpenRun;
  readonly site: RealUser;
  readonly criterion: string;
  readonly until: number | undefined;
  readonly connection: string | undefined;
}

function Site(props: SiteProps): JSX.Element {
  const { run, site, until, connection } = props;
  const { user, joined, evaluations } = site;
  const [name, { view }] = [useRunName(), run.playback];
  const round = until === undefined ? currentRound(view) : view.rounds.get(until);
  const task = round?.tasks.get(user);
  const isCurrent = round === currentRound(view);
  const [owed, problem] = isCurrent ? [owedBy(view, site), problemOf(joined)] : [null, ''];
  const isExcused = task !== undefined && stateOf(task) === 'excused';
  // A site reports progress only once in a task, perhaps before this page was opened.
  const isTraining =
    owed === 'update' &&
    joined?.problem === null &&
    (connection ? connection === 'connected' : task?.state === 'working');
  const evaluation = evaluations.get(until ?? Math.max(...evaluations.keys()));
  const whyNotJoined = site.withdrawn ? 'it was withdrawn' : 'it has not joined the run';
  const note = isExcused
    ? `round ${round!.round} went on without it: ${task.reason}`
    : joined === null
      ? whyNotJoined
      : evaluation?.problem && `no scores for ${roundName(evaluation.round)}: ${problemOf(evaluation)}`;
  // Own code may tell its numbers only with its results.
  // In a fit, a site tells its rows when it joins, or not at all.
  const examples = joined?.examples ?? (view.has.fit ? undefined : task?.trained_images);
  // Code without `evaluate` sends the metrics of its training as scores, with the number of its training examples.
  const evaluates = evaluations.get(0)?.problem !== 'no_evaluate';
  const heldOut = joined?.held_out ?? (evaluates ? evaluation?.examples : undefined);
  const nouns = view.has.fit ? 'rows' : 'training examples';
  const sizes = [examples && quantity(examples, nouns), heldOut && `${counted(heldOut)} held out`];
  return (
    <li data-site={user}>
      <div class="tools">
        <h3>{task ? <Link to={{ view: 'user', run: name, round: round!.round, user }}>{user}</Link> : user}</h3>
        {isCurrent && connection && <Chip kind={connection}>{connection}</Chip>}
        {isExcused ? (
          <Chip kind="excused">excused</Chip>
        ) : (
          owed && <Chip kind={isTraining ? 'training' : 'awaited'}>{isTraining ? 'training' : `${owed} awaited`}</Chip>
        )}
      </div>
      <small>{sizes.filter(Boolean).join(', ')}</small>
      {(problem || note) && (
        <p class={problem ? 'problem' : 'lead'}>
          <ExternalText>{asSentence(problem || note!)}</ExternalText>
        </p>
      )}
      {owed && !isExcused && connection === 'revoked' && (
        <p class="lead">
          <code>fedbus site invite {user}</code> lets it in again. <code>fedbus watch {name}</code> shows how to go on
          without it.
        </p>
      )}
      {!view.has.fit && <SiteScores {...props} />}
    </li>
  );
}

function SiteScores({
  run: {
    playback: { view },
  },
  site,
  criterion,
  until,
}: SiteProps): JSX.Element | null {
  const { together, alone, bestAlone } = userCurves(view, site, criterion, until);
  const [metric, last] = [metricBy(criterion, view.kind), together.at(-1)];
  if (last === undefined) return null;
  // Training alone begins with the base model, too.
  const fromBase = [...together.filter(([round]) => round === 0), ...alone];
  return (
    <>
      <dl class="figures small">
        <Change
          metric={metric}
          label={last[0] === 0 ? 'base model' : `together, round ${last[0]}`}
          value={last[1]}
          before={bestAlone?.[1]}
        />
        {bestAlone && (
          <Figure
            value={metric.text(bestAlone[1])}
            label={`${isMoreBetter(criterion) === null ? '' : 'best '}alone, round ${bestAlone[0]}`}
          />
        )}
      </dl>
      <LineChart
        title={`${capital(metric.name)} at ${site.user} by round`}
        xLabel="round"
        height={CHART_HEIGHT}
        end={until ?? lastRoundOfAxis(roundsDone(view), roundsNeeded(view))}
        format={metric.text}
        curves={[
          { name: 'together', colour: 'accent', points: together },
          ...(bestAlone ? [{ name: 'alone', colour: 'second', points: fromBase, dashed: true }] : []),
        ]}
      />
    </>
  );
}
