/**
 * The scores of a run in which a teacher labels the sites' photos. The labels differ between rounds, so there is no
 * curve. The words mirror agents/core/views/side_by_side.py.
 */
import type { JSX } from 'preact';
import { shownChange, verdictOn } from '../../runs/chance';
import { problemOf } from '../../runs/real_users';
import { newestRound } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { sideBySideOf, type SideBySideResult } from '../../runs/side_by_side';
import type { PooledSideBySide, SideBySide } from '../../schemas/generated/events';
import { SIDE_BY_SIDE } from '../../schemas/generated/results';
import { capital, NAMES_IN_A_LINE, NONE, quantity, shortList } from '../format';
import { ACCURACY } from '../metric';
import type { OpenRun } from '../model';
import { ExternalText, Figure } from '../parts/elements';
import { useManifest } from '../run_objects';

const MODELS = { shared: 'shared model', own: 'own model', teacher: 'teacher' } as const;
type Model = keyof typeof MODELS;
const models = Object.keys(MODELS) as Model[];

const shareOf = (counts: SideBySide, model: Model): number => counts[model] / counts.photos;
const shareText = (counts: SideBySide, model: Model): string => ACCURACY.text(shareOf(counts, model));

/** Return a text such as "accuracy on 40 test photos". */
function basisText({ measure, photos }: SideBySide): string {
  return `${measure} on ${quantity(photos, measure === 'accuracy' ? 'test photos' : 'training photos')}`;
}

export function sideBySideText(counts: SideBySide): string {
  const figures = models.map((model) => `${MODELS[model]} ${shareText(counts, model)}`);
  return `${basisText(counts)}: ${figures.join(', ')}`;
}

/** The card with the pooled scores of a round's model, by default of the newest one that has any. */
export function SideBySideCard({ run, round }: { run: OpenRun; round?: number }): JSX.Element | null {
  // Only the owners who are there score a model, so the newest may never get scores.
  const scored = [...run.playback.view.rounds.values()].filter(({ evaluation }) => evaluation?.side_by_side.length);
  const result = sideBySideOf(run.playback.view, round ?? scored.at(-1)?.round);
  if (result === null && round !== undefined) return null;
  return (
    <section class="card quality" id="quality" aria-label="Quality of the model" data-curve={false}>
      {result ? (
        <Scores run={run} result={result} note={round === undefined ? onNewerModel(run.playback.view, result) : ''} />
      ) : (
        <div id="no-scores">
          <h2>No scores{run.playback.view.finished_at === null && ' yet'}</h2>
          <p class="lead">Owners score a model beside the teacher, and beside a model of their photos alone.</p>
        </div>
      )}
    </section>
  );
}

/** Say that the scores are not those of the newest model, if so, and whether it still has the photos behind them. */
function onNewerModel(view: RunView, { round, pooled }: SideBySideResult): string {
  const newest = newestRound(view);
  if (newest <= round) return '';
  const note = `Model ${newest} is newer, and has no scores${view.finished_at === null ? ' yet' : ''}.`;
  const inModel = view.rounds.get(newest)!.head?.sites ?? [];
  const leftOut = pooled.flatMap(({ users }) => users).filter((user) => !inModel.includes(user));
  if (leftOut.length === 0) return note;
  return `${note} It leaves out ${shortList(leftOut, NAMES_IN_A_LINE)}, whose photos are in the scores below.`;
}

function Scores({ run, result, note }: { run: OpenRun; result: SideBySideResult; note: string }): JSX.Element {
  const { round, pooled, sites } = result;
  const hasAgreement = [...pooled, ...sites.values()].some(({ measure }) => measure === 'agreement');
  const isOwnAhead = pooled.some(({ measure, own, shared }) => measure === 'accuracy' && own > shared);
  return (
    <>
      <h2>Scores of model {round}</h2>
      <div class="remarks">{note && <p class="lead">{note}</p>}</div>
      {pooled.map((pool) => (
        <Pool key={pool.measure} pool={pool} sites={run.playback.view.real_users.size} />
      ))}
      <div class="remarks">
        {pooled.length === 0 && <p class="lead">{whyNotPooled(run, round)}</p>}
        {isOwnAhead && <p class="lead">{SIDE_BY_SIDE.own_is_ahead}</p>}
        {hasAgreement && <p class="lead">{SIDE_BY_SIDE.on_agreement}</p>}
        <Unconfirmed run={run} round={round} />
        {withoutScores(run, round).map((line) => (
          <p key={line} class="lead">
            <ExternalText>{line}</ExternalText>
          </p>
        ))}
      </div>
    </>
  );
}

function whyNotPooled({ playback }: OpenRun, round: number): string {
  if (playback.latest('evaluation.failed', round) !== null) return 'No owner has sent scores. They see their own.';
  if (playback.view.finished_at !== null) return 'There are no scores of all owners together.';
  return 'The scores of all owners together appear when each has measured the model or is excused.';
}

/** Problems that only say that an owner was not there, or that the list of owners shows. */
const USUAL_PROBLEMS = ['away', 'busy', 'undecided', 'declined', 'revoked', 'few_photos'];

/** Return a line for each unusual reason why sites have not scored a model. */
function withoutScores({ playback: { view } }: OpenRun, round: number): string[] {
  const sitesByReason = new Map<string, string[]>();
  for (const { user, evaluations } of view.real_users.values()) {
    const evaluation = evaluations.get(round);
    if (!evaluation?.problem || USUAL_PROBLEMS.includes(evaluation.problem)) continue;
    const reason = problemOf(evaluation);
    sitesByReason.set(reason, [...(sitesByReason.get(reason) ?? []), user]);
  }
  return [...sitesByReason].map(([reason, sites]) => `No scores from ${shortList(sites, NAMES_IN_A_LINE)}: ${reason}.`);
}

function Pool({ pool, sites }: { pool: PooledSideBySide; sites: number }): JSX.Element {
  const label = `${basisText(pool)} from ${pool.users.length} of ${quantity(sites, 'owners')}`;
  return (
    <div class="verdict" data-measure={pool.measure}>
      <div>
        <dl class="leading">
          <Figure value={shareText(pool, 'shared')} label={label} />
        </dl>
        {/* Agreement cannot show a gain. */}
        {pool.measure === 'accuracy' && (
          <>
            <Lead counts={pool} rival="teacher" />
            <Lead counts={pool} rival="own" />
          </>
        )}
      </div>
      <Bars counts={pool} />
    </div>
  );
}

/** Say how far the shared model is from another one. */
function Lead({ counts, rival }: { counts: SideBySide; rival: Model }): JSX.Element {
  const before = shareOf(counts, rival);
  const after = shareOf(counts, 'shared');
  const tone = verdictOn('share', before, after, counts.photos);
  const points = ACCURACY.text(Math.abs(shownChange(ACCURACY, before, after))).replace('%', ' points');
  const distance = `${points} ${tone === 'gain' ? 'above' : 'below'}`;
  return (
    <p class="margin">
      <b data-tone={tone}>{tone === 'unclear' ? 'Too few photos to tell' : distance}</b>
      {tone === 'unclear' && ' whether it beats'} the {MODELS[rival]}
    </p>
  );
}

function Bars({ counts }: { counts: SideBySide }): JSX.Element {
  return (
    <ul class="plain alternatives" aria-label={capital(basisText(counts))}>
      {models.map((model) => (
        <li key={model} style={{ '--length': `${100 * shareOf(counts, model)}%` }}>
          <span>{capital(MODELS[model])}</span>
          <span>{shareText(counts, model)}</span>
        </li>
      ))}
    </ul>
  );
}

function Unconfirmed({ run, round }: { run: OpenRun; round: number }): JSX.Element | null {
  const { value: manifest } = useManifest(run);
  const indices = run.playback.view.rounds.get(round)?.head?.unconfirmed ?? [];
  if (indices.length === 0) return null;
  const names = indices.map((index) => manifest?.model.classes[index] ?? `class ${index + 1}`);
  return (
    <p id="unconfirmed">
      {SIDE_BY_SIDE.unconfirmed}: <ExternalText>{shortList(names)}</ExternalText>.
    </p>
  );
}

/** The headings of `PoolCells`. */
export const POOL_HEADINGS = ['Measure', ...models.map((model) => capital(MODELS[model])), 'Scored by'];

/** The cells of one measure in the table of rounds. A round has no `pool` until its model is scored. */
export function PoolCells({ pool }: { pool: PooledSideBySide | undefined }): JSX.Element {
  if (!pool) {
    return (
      <>
        {POOL_HEADINGS.map((heading) => (
          <td key={heading}>{NONE}</td>
        ))}
      </>
    );
  }
  return (
    <>
      <td class="basis">
        {capital(pool.measure)} <small>{quantity(pool.photos, 'photos')}</small>
      </td>
      {models.map((model) => (
        <td key={model}>{shareText(pool, model)}</td>
      ))}
      <td title={pool.users.join(', ')}>{quantity(pool.users.length, 'owners')}</td>
    </>
  );
}

/** One site's scores of the model of the round `until`, or of the newest one. */
export function SiteSideBySide(props: { run: OpenRun; site: string; until: number | undefined }): JSX.Element | null {
  const result = sideBySideOf(props.run.playback.view, props.until);
  const counts = result?.sites.get(props.site);
  if (!result || !counts) return null;
  return (
    <>
      <p class="lead">
        {capital(basisText(counts))}, round&nbsp;{result.round}
      </p>
      <Bars counts={counts} />
    </>
  );
}
