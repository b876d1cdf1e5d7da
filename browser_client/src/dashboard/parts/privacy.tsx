/** The cards about the privacy of a protected run. */
import type { JSX } from 'preact';
import { formatSeconds } from '../../runs/durations';
import { epsilonSoFar, privacyNotes } from '../../runs/privacy';
import type { Protection } from '../../runs/protection';
import { awaitedHelpers, type RoundView } from '../../runs/round_view';
import { currentRound, type RunView } from '../../runs/run_view';
import { secondsBetween } from '../../runs/timing';
import { OWN_HELPER } from '../../schemas/generated/constants';
import { BLANK_METRICS } from '../../schemas/generated/events';
import { counted, NONE, percent, quantity, toDecimals, toSignificant } from '../format';
import { thingsOf } from '../run_texts';
import { Bar, Card, Chip, ExternalText, Figure } from './elements';
import { Table } from './tables';

/** Format the ε of a protected run, which Python has rounded up. Without noise, it is infinite. */
export const epsilonText = (epsilon: number | null): string => (epsilon === null ? '∞' : String(epsilon));

/** Mark a protected run. It does not say "private", because the privacy depends on who runs the helpers. */
export const MaskedChip = (): JSX.Element => (
  <span title="Clients mask their updates. The page of the run says from whom that hides them.">
    <Chip kind="masked">secure aggregation</Chip>
  </span>
);

/** The card on a run's page, with its budget, its helpers and what it promises. A plain run has none. */
export function Privacy({ view }: { view: RunView }): JSX.Element | null {
  const { protection } = view;
  if (protection === null) return null;
  // A clip norm is shown only if clients train by gradient steps, since sums of features or rows have none.
  const { terms, min_users } = protection;
  const spent = epsilonSoFar(view);
  const norm = currentRound(view)?.clip_norm ?? null;
  // The first note says who can unmask the updates, so it stands out.
  const [mainNote, ...otherNotes] = privacyNotes(view);
  // Sites publish some figures openly. For other users, a masked update reports none.
  return (
    <Card title="Privacy" id="privacy">
      <div class="columns privacy">
        <div>
          {spent !== null && (
            <>
              <p class="budget" title="For the user who took part most often. Smaller is more private.">
                <b>ε = {spent}</b> so far, of {terms!.epsilon} planned
              </p>
              <Bar label="privacy budget spent" share={spent / terms!.epsilon!} />
            </>
          )}
          <dl class="figures small">
            {spent !== null && <Figure value={String(terms!.delta)} label="δ" />}
            <Figure value={terms === null ? NONE : String(terms.noise)} label="noise multiplier" />
            {view.has.training_steps && <Figure value={norm === null ? NONE : toSignificant(norm)} label="clip norm" />}
            <Figure value={`≥ ${counted(min_users)}`} label="users in a sum" />
          </dl>
          <Helpers view={view} protection={protection} />
        </div>
        <div>
          <p class="said">{mainNote}</p>
          {otherNotes.length > 0 && (
            <p>
              <ExternalText>{otherNotes.join(' ')}</ExternalText>
            </p>
          )}
          <p class="lead">
            {view.real_users.size === 0
              ? BLANK_METRICS
              : "The sites' scores, summaries and numbers of examples are not hidden."}
          </p>
        </div>
      </div>
    </Card>
  );
}

/**
 * List the helpers. A key is null until its helper joins, and the command that starts the helper is shown instead.
 * `OWN_HELPER` is run by the server's operator, so its command needs no address or token.
 */
function Helpers({ view, protection }: { view: RunView; protection: Protection }): JSX.Element {
  const round = currentRound(view);
  const isOpen = view.finished_at === null;
  const awaited = round !== null && isOpen ? awaitedHelpers(round) : [];
  return (
    <ul class="plain helpers" aria-label="Helpers">
      {[...protection.helpers].map(([name, key]) => (
        <li key={name}>
          <b title={name === OWN_HELPER ? "The operator's helper" : undefined}>
            <ExternalText>{name}</ExternalText>
          </b>
          <HelperChip hasJoined={key !== null} isAwaited={awaited.includes(name)} />
          {key !== null && <code title="The helper's public key">{key}</code>}
          {key === null && isOpen && (
            <code>
              fedbus helper --name {name}
              {name !== OWN_HELPER && ' --gateway URL --token TOKEN'}
            </code>
          )}
        </li>
      ))}
    </ul>
  );
}

function HelperChip({ hasJoined, isAwaited }: { hasJoined: boolean; isAwaited: boolean }): JSX.Element {
  if (!hasJoined) return <Chip kind="awaited">has not joined</Chip>;
  if (isAwaited) return <Chip kind="awaited">awaited</Chip>;
  return <Chip kind="accepted">joined</Chip>;
}

/** Show when each helper checked its seals and sent the sum of its masks, beside the noisy means of the round. */
export function HelperSteps({ view, round }: { view: RunView; round: RoundView }): JSX.Element {
  const awaited = view.finished_at === null ? awaitedHelpers(round) : [];
  // A helper's sum is due only after all helpers have checked their seals.
  const haveAllChecked = round.checked_at.size === round.has.helpers.length;
  // `times` has the time at which each helper took a step, by its name. The cell counts from the round's close.
  const cell = (name: string, times: ReadonlyMap<string, string>, { isDue }: { isDue: boolean }): JSX.Element => {
    const seconds = secondsBetween(round.closed_at, times.get(name) ?? null);
    const missing = isDue && awaited.includes(name) ? <Chip kind="awaited">awaited</Chip> : NONE;
    return <td>{seconds === null ? missing : `after ${formatSeconds(seconds)}`}</td>;
  };
  const leftOut = [...round.tasks.values()].filter(({ state, code }) => state === 'rejected' && code === 'seal').length;
  // There are no means to show at sites, for a fit, or for a dropped round.
  const hasMeans = view.real_users.size === 0 && !view.has.coefficients && !round.isDropped;
  return (
    <div class="columns">
      <Card title="Helpers" id="helper-steps">
        <p class="lead">
          After the round has closed, each helper checks its seals. Then it sends the sum of its masks.
          {leftOut > 0 && ` The round leaves out ${quantity(leftOut, 'users')} for a bad seal.`}
        </p>
        <Table label="Helpers" head={['Helper', 'Seals checked', 'Sum sent']}>
          {round.has.helpers.map((name) => (
            <tr key={name}>
              <th scope="row">
                <ExternalText>{name}</ExternalText>
              </th>
              {cell(name, round.checked_at, { isDue: true })}
              {cell(name, round.summed_at, { isDue: haveAllChecked })}
            </tr>
          ))}
        </Table>
      </Card>
      {hasMeans && <Means view={view} round={round} />}
    </div>
  );
}

/**
 * Explain the noisy means of accuracy, loss and unclipped updates. `unclipped` is null if they are too noisy to
 * publish.
 */
function aboutMeans(privacy: RoundView['privacy']): string {
  if (privacy === null) return 'The sum of the round contains three means instead.';
  if (privacy.unclipped === null) return 'The means in the sum of this round have too much noise to be shown.';
  return `These means are part of the round's sum${privacy.noise > 0 ? ', and have its noise' : ''}.`;
}

function Means({ view, round: { privacy } }: { view: RunView; round: RoundView }): JSX.Element {
  const means = privacy !== null && privacy.unclipped !== null ? privacy : null;
  return (
    <Card title="Means over the users" id="means">
      <p class="lead">
        {BLANK_METRICS} {aboutMeans(privacy)}
      </p>
      {means !== null && (
        <dl class="figures small">
          {view.has.classes && (
            <Figure value={percent(means.accuracy)} label={`accuracy on own ${thingsOf(view.kind)} before`} />
          )}
          <Figure value={toDecimals(means.loss, 1)} label="last training loss" />
          <Figure value={percent(means.unclipped)} label="updates within the clip norm" />
        </dl>
      )}
    </Card>
  );
}
