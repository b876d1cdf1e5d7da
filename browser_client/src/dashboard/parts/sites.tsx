/** The card with each site's state, and how the run's model ("together") compares with the site's model alone. */
import type { JSX } from 'preact';
import { leastRange } from '../../runs/chance';
import type { RunContents } from '../../runs/contents';
import { isMoreBetter, needsClasses } from '../../runs/criterion';
import { isUndecided, leftOutOf, owedBy, problemOf, userCurves } from '../../runs/real_users';
import { chosenModel } from '../../runs/result';
import { isCounted, type TaskView } from '../../runs/round_view';
import { currentRound, roundsDone, roundsNeeded } from '../../runs/run_view';
import type { RealUser } from '../../runs/site_joins';
import type { UserEvaluated } from '../../schemas/generated/events';
import { useRunName } from '../context';
import { asSentence, capital, counted, quantity } from '../format';
import { criteriaOf, metricBy, reportedCriteria } from '../metric';
import type { OpenRun } from '../model';
import { SiteSideBySide } from '../run/side_by_side';
import { roundName } from '../run_texts';
import { approveCommand } from '../starting/site_commands';
import { stateOf } from '../user_states';
import { wordingOf } from '../wording';
import { Change } from './change';
import { LineChart } from './charts';
import { Card, Chip, ExternalText, Figure, Link } from './elements';
import { lastRoundOfAxis, useCriterion } from './learning_curves';
import { tally, useConnections } from './site_connections';
import { useFirstRows } from './tables';

/** Number of sites to show at first. */
const MAX_SITES = 8;
/** Height of a site's chart, in pixels. */
const CHART_HEIGHT = 130;

/** Show all sites or `only` one, as they are now or after the round `until`. */
export function Sites({ run, until, only }: { run: OpenRun; until?: number; only?: string }): JSX.Element {
  const { view } = run.playback;
  // An unknown connection does not count as a problem.
  const connections = useConnections(run);
  const criteria = new Set([...reportedCriteria(view), ...criteriaOf([view])]);
  const [criterion, criterionMenu] = useCriterion([view], [...criteria]);
  let sites = [...view.real_users.values()].filter(({ user }) => only === undefined || user === only);
  const isWell = ({ user, joined }: RealUser): boolean =>
    joined?.problem === null && (connections.get(user) ?? 'connected') === 'connected';
  // A shortened list must not hide the sites that need attention.
  if (sites.length > MAX_SITES) sites = [...sites.filter((site) => !isWell(site)), ...sites.filter(isWell)];
  // Most owners of unlabelled photos are away in any round, so its page begins with those who have sent.
  const tasks = view.has.rounds_on_request && until !== undefined ? view.rounds.get(until)?.tasks : undefined;
  const hasSent = ({ user }: RealUser): boolean => tasks?.has(user) === true && isCounted(tasks.get(user)!);
  sites = [...sites.filter(hasSent), ...sites.filter((site) => !hasSent(site))];
  const [shown, showAllButton] = useFirstRows(sites, MAX_SITES, 'sites');
  // Only the final model of a fit counts, so the card shows no scores by round.
  const shows = (which: 'score' | 'alone'): boolean => {
    return view.has.interim_models && sites.some((site) => hasReported(site, which));
  };
  const aside = (
    <div class="tools">
      {until === undefined && <span class="soft">{tally(sites.map(({ user }) => connections.get(user)))}</span>}
      {view.has.interim_models && !view.has.side_by_side && criterionMenu}
    </div>
  );
  return (
    <Card title={only === undefined ? 'Sites' : 'At this site'} id="sites" aside={aside}>
      <p class="lead">
        {shows('score') && `${capital(metricBy(criterion, view.kind).name)} on each site's own test examples. `}
        {shows('alone') && comparisonText(criterion)}
        {view.has.side_by_side && "“Own model” is what a site's photos and labels give alone."}
      </p>
      <ul class="plain sites">
        {shown.map((site) => (
          <Site key={site.user} {...{ run, site, criterion, until }} connection={connections.get(site.user)} />
        ))}
      </ul>
      {showAllButton}
    </Card>
  );
}

function hasReported({ evaluations }: RealUser, which: 'score' | 'alone'): boolean {
  return [...evaluations.values()].some((evaluation) => evaluation[which] !== null);
}

/** Explain the comparison. If it is unknown whether more of the criterion is better, no round is the best one. */
function comparisonText(criterion: string): string {
  const start = "“Together” is the run's model. The small number compares it with the";
  if (isMoreBetter(criterion) === null) return `${start} latest round of the site's local-only baseline.`;
  return `${start} best round of the site's local-only baseline, which favours that baseline.`;
}

interface SiteProps {
  readonly run: OpenRun;
  readonly site: RealUser;
  readonly criterion: string;
  readonly until: number | undefined;
  readonly connection: string | undefined;
}

/** Show one site's state, sizes and scores. Its connection and pending work appear only for the current round. */
function Site(props: SiteProps): JSX.Element {
  const { run, site, until, connection } = props;
  const { user, joined, evaluations } = site;
  const name = useRunName();
  const { view } = run.playback;
  const round = until === undefined ? currentRound(view) : view.rounds.get(until);
  const task = round?.tasks.get(user);
  const isCurrent = round === currentRound(view);
  const owed = isCurrent ? owedBy(view, site) : null;
  const problem = isCurrent ? problemOf(joined) : '';
  const isExcused = task !== undefined && stateOf(task) === 'excused';
  // The connection tells best whether a site is at work. A task becomes `working` through a live report of progress,
  // which a site sends only once, so a page that was opened later has missed it.
  const isPresent = connection ? connection === 'connected' : task?.state === 'working';
  const isTraining = owed === 'update' && joined?.problem === null && isPresent;
  const hasRefused = joined?.problem === 'declined';
  // An operator's decision is no fault.
  const isDecision = hasRefused || isUndecided(site);
  const hasFewPhotos = joined?.problem === 'few_photos';
  const hasAnswered = view.has.rounds_on_request && task !== undefined && isCounted(task);
  let activity = <Chip kind="awaited">{owed} awaited</Chip>;
  if (isTraining) activity = <Chip kind="training">{wordingOf(view.has).siteAtWork}</Chip>;
  else if (hasRefused) activity = <Chip kind="awaited">refused</Chip>;
  else if (isUndecided(site)) activity = <Chip kind="open">approval awaited</Chip>;
  const evaluation = evaluations.get(until ?? Math.max(...evaluations.keys()));
  // Owners of unlabelled photos may have only a browser, and are mostly away.
  const needsCommands = owed !== null && !isExcused && !view.has.rounds_on_request;
  const connectionKind = view.has.rounds_on_request && connection === 'away' ? 'absent' : connection;
  const note = isExcused ? `round ${round!.round} went on without it: ${task.reason}` : whatIsMissing(site, evaluation);
  return (
    <li data-site={user}>
      <div class="tools">
        <h3>{task ? <Link to={{ view: 'user', run: name, round: round!.round, user }}>{user}</Link> : user}</h3>
        {isCurrent && connectionKind && <Chip kind={connectionKind}>{connection}</Chip>}
        {isExcused ? <Chip kind="excused">excused</Chip> : owed && activity}
        {hasAnswered && !owed && <Chip kind="completed">answered round {round!.round}</Chip>}
      </div>
      <small>{sizesText(view.has, site, task, evaluation)}</small>
      {(problem || note) && (
        <p class={problem && !isDecision && !hasFewPhotos ? 'problem' : 'lead'}>
          <ExternalText>{asSentence(problem || note)}</ExternalText>
        </p>
      )}
      {needsCommands && <WayOn site={site} run={view.run} isRevoked={connection === 'revoked'} />}
      {view.has.interim_models && <SiteScores {...props} />}
      {view.has.side_by_side && <SiteSideBySide run={run} site={user} until={until} />}
    </li>
  );
}

/** Name the commands that end the wait for a site which is revoked, or lacks its operator's approval. */
function WayOn({ site, run, isRevoked }: { site: RealUser; run: string; isRevoked: boolean }): JSX.Element | null {
  const without = (
    <>
      <code>fedbus watch {run}</code> shows how to go on without it.
    </>
  );
  if (isRevoked) {
    return (
      <p class="lead">
        <code>fedbus site invite {site.user}</code> lets it in again. {without}
      </p>
    );
  }
  if (site.joined?.problem === 'declined') return <p class="lead">{without}</p>;
  if (!isUndecided(site)) return null;
  return (
    <p class="lead">
      There, <code>fedbus site studies {run}</code> shows the study, and <code>{approveCommand(run)}</code> approves it.
    </p>
  );
}

/** Say that a site has not joined, or what its scores lack. Returns an empty text if all is well. */
function whatIsMissing(site: RealUser, evaluation: UserEvaluated | undefined): string {
  if (site.joined === null) return site.withdrawn ? 'it was withdrawn' : 'it has not joined the run';
  if (!evaluation?.problem) return leftOutOf(evaluation);
  return `no scores for ${roundName(evaluation.round)}: ${problemOf(evaluation)}`;
}

/** Say how many examples a site trains on and holds out, as far as it has reported that. */
function sizesText(
  has: RunContents,
  { joined, evaluations }: RealUser,
  task: TaskView | undefined,
  evaluation: UserEvaluated | undefined,
): string {
  // A site that runs custom training code may report its sizes only with its update and its scores. In a regression
  // (`has.coefficients`), a site reports its rows on joining, or not at all.
  const inUpdate = has.coefficients ? undefined : task?.trained_examples;
  const examples = joined?.examples ?? inUpdate;
  // Custom code without `evaluate` reports that for round 0. Its later scores are metrics of its training, so their
  // number of examples is not that of held-out ones.
  const evaluates = evaluations.get(0)?.problem !== 'no_evaluate';
  const heldOut = joined?.held_out ?? (evaluates ? evaluation?.examples : undefined);
  const sizes = [];
  if (examples) sizes.push(quantity(examples, wordingOf(has).examples));
  if (heldOut) sizes.push(`${counted(heldOut)} for testing`);
  return sizes.join(', ');
}

/** Compare the site's score of the result with its best one alone, and draw both curves of [round, value]. */
function SiteScores({ run, site, criterion, until }: SiteProps): JSX.Element | null {
  const { view } = run.playback;
  const { together, alone, bestAlone } = userCurves(view, site, criterion, until);
  if (together.length === 0) return null;
  const metric = metricBy(criterion, view.kind);
  const chosen = until === undefined ? chosenModel(view)?.round : undefined;
  const [shownRound, shownValue] = together.find(([round]) => round === chosen) ?? together.at(-1)!;
  const [aloneRound, aloneValue = null] = bestAlone ?? [];
  const heldOut = site.evaluations.get(shownRound)?.examples ?? 0;
  // Training alone begins with the base model, too.
  const fromBase = [...together.filter(([round]) => round === 0), ...alone];
  return (
    <>
      <dl class="figures small">
        <Change
          metric={metric}
          label={shownRound === 0 ? 'base model' : `together, round ${shownRound}`}
          value={shownValue}
          before={aloneValue}
          examples={needsClasses(criterion) ? 0 : heldOut}
        />
        {bestAlone && (
          <Figure
            value={metric.text(aloneValue)}
            label={`${isMoreBetter(criterion) === null ? '' : 'best '}local-only, round\u00a0${aloneRound}`}
          />
        )}
      </dl>
      <LineChart
        title={`${capital(metric.name)} at ${site.user} by round`}
        xLabel="round"
        height={CHART_HEIGHT}
        includes={leastRange(metric.spread, shownValue, heldOut)}
        end={until ?? lastRoundOfAxis(roundsDone(view), roundsNeeded(view))}
        span={metric.axisSpan}
        format={metric.text}
        curves={[
          { name: 'together', colour: 'accent', points: together },
          ...(bestAlone ? [{ name: 'local-only', colour: 'second', points: fromBase, dashed: true }] : []),
        ]}
      />
    </>
  );
}
