/** Shows what leaves the device in the runs on offer, and lets the person set demands. Reports do not load it. */
import { createContext, type JSX } from 'preact';
import { openRuns } from '../../gateway/api';
import { type Offer, offerOf } from '../../privacy/offer';
import { type Policy, type Terms, whyRefused, whyTooWeak, withChangedKeys } from '../../privacy/policy';
import { explain } from '../../privacy/wording';
import { useLoaded, useModel } from '../context';
import { Card } from './elements';
import { FoldingCard } from './folding_card';

const TITLE = 'What leaves this device';
const PLAIN: Offer = { state: 'open', terms: null };

/** The offer that the page for own examples shows. */
export const RunOffer = createContext<Offer | null>(null);

/** Return what a run offers, or null while its statements are being verified. */
export function useOffer(run: string): Offer | null {
  const helpers = useModel().runList?.find((line) => line.run === run)?.helpers;
  const { value, problem } = useLoaded(helpers ? JSON.stringify([run, helpers]) : null, async () =>
    offerOf({ run, helpers: helpers! }, (await import('../../privacy/statements')).verified),
  );
  if (helpers === null) return PLAIN;
  return problem === '' ? value : { state: 'invalid', reason: `its terms cannot be checked (${problem})` };
}

/** Return why the tab does not train under these terms, or null. `own` is true for the person's own examples. */
export const obstacleOf = (terms: Terms | null, policy: Policy, own: boolean): string | null =>
  whyRefused(terms, policy) ?? (own && terms !== null ? whyTooWeak(terms) : null);

/** Explain all open runs, because the tab gets tasks from each. Plain runs on the server's examples share one text. */
export function OpenRunsConsent(): JSX.Element {
  const { runList, runsForTabs, own } = useModel();
  const open = openRuns(runsForTabs);
  const plain = open.filter((run) => run !== own.run && runList!.find((line) => line.run === run)!.helpers === null);
  return (
    <FoldingCard title={TITLE} id="privacy">
      {runList !== null && open.length === 0 && <Explanation runs={[]} offer={{ state: 'no run' }} own={null} />}
      {plain.length > 0 && <Explanation runs={plain} offer={PLAIN} own={null} />}
      {open.map((run) => !plain.includes(run) && <RunExplanation key={run} run={run} />)}
      <Demands />
    </FoldingCard>
  );
}

/** Explain the one run for which the person adds examples. `own` names them. */
export function OwnConsent(props: ExplanationProps): JSX.Element {
  return (
    <Card title={TITLE} id="privacy">
      <Explanation {...props} />
      <Demands />
    </Card>
  );
}

function RunExplanation({ run }: { run: string }): JSX.Element {
  return <Explanation runs={[run]} offer={useOffer(run)} own={useModel().own.run === run ? 'examples' : null} />;
}

interface ExplanationProps {
  readonly runs: readonly string[];
  readonly offer: Offer | null;
  readonly own: string | null;
}

function Explanation({ runs, offer, own }: ExplanationProps): JSX.Element {
  const { policy } = useModel().tab!.demands;
  if (offer === null) return <p class="lead">Checking the terms of run {runs[0]} …</p>;
  const { summary, helpers, sent, unprotected } = explain(offer, policy, own);
  return (
    <div class="terms">
      {runs.length > 0 && <h3>{`${runs.length === 1 ? 'Run' : 'Runs'} ${runs.join(', ')}`}</h3>}
      {offer.state === 'open' && <Obstacle terms={offer.terms} isOwn={own !== null} />}
      {summary.map((paragraph) => (
        <p key={paragraph}>{paragraph}</p>
      ))}
      {helpers.length > 0 && (
        <ul aria-label="Helpers and their keys">
          {helpers.map(({ name, key, note }) => (
            <li key={name}>
              <b>{name}</b> <code>{key}</code> <small>{note}</small>
            </li>
          ))}
        </ul>
      )}
      <Folded title="What the tab sends" items={sent} />
      <Folded title="What is not protected" items={unprotected} />
    </div>
  );
}

const Folded = ({ title, items }: { title: string; items: readonly string[] }): JSX.Element | null =>
  items.length === 0 ? null : (
    <details>
      <summary>{title}</summary>
      <ul>
        {items.map((item) => (
          <li key={item}>{item}</li>
        ))}
      </ul>
    </details>
  );

const unfoldCard = (element: Element | null): void => element?.closest('details')?.setAttribute('open', '');

/** Show why the tab does not train for a run. If a helper's key has changed, ask whether to trust the new one. */
export function Obstacle({ terms, isOwn }: { terms: Terms | null; isOwn: boolean }): JSX.Element | null {
  const { demands } = useModel().tab!;
  const { policy } = demands;
  const reason = obstacleOf(terms, policy, isOwn);
  if (reason === null) return null;
  const isOnlyOwn = whyRefused(terms, policy) === null;
  // Do not ask if the tab would refuse the run with any answer.
  const isAsked = terms !== null && whyRefused(terms, { ...policy, known: new Map() }) === null;
  return (
    <div class="banner" data-kind="problem" ref={unfoldCard}>
      <p role="alert">
        The tab does not {isOnlyOwn ? 'use your examples' : 'train'} here, because {reason}.
      </p>
      {isAsked &&
        withChangedKeys(terms, policy.known).map(({ name, key }) => (
          <div key={name}>
            <p>
              The key of {name} was <code>{policy.known.get(name)}</code> and is now <code>{key}</code>. Somebody else
              may be using this name. Have the people who run {name} confirmed the new key to you?
            </p>
            <button type="button" class="quiet" onClick={() => demands.trust(name, key)}>
              Yes, trust the new key of {name}
            </button>
          </div>
        ))}
    </div>
  );
}

export function Demands(): JSX.Element {
  const { demands } = useModel().tab!;
  const { requiresProtection, pins } = demands.policy;
  const removePins = (): void => {
    // Otherwise a reload would pin the helpers again.
    history.replaceState(null, '', location.hash.split('?')[0]);
    demands.removePins();
  };
  return (
    <div class="demands">
      <label>
        <input
          type="checkbox"
          checked={requiresProtection || pins.size > 0}
          disabled={pins.size > 0}
          onChange={(event) => demands.requireProtection(event.currentTarget.checked)}
        />{' '}
        Only take part in protected runs
      </label>
      {pins.size > 0 && (
        <p class="lead">
          A link has pinned helpers, which every run must have: {[...pins.keys()].join(', ')}.{' '}
          <button type="button" class="mini" onClick={removePins}>
            Remove the pins
          </button>
        </p>
      )}
    </div>
  );
}
