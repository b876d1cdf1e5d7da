/**
 * The card "What leaves this device", which a person reads before this tab trains. A report cannot train, so it does
 * not load this module.
 */
import type { JSX } from 'preact';
import { openRuns } from '../../gateway/api';
import type { Offer } from '../../privacy/offer';
import { explain } from '../../privacy/wording';
import { useModel } from '../context';
import { nounFor } from '../format';
import type { Model } from '../model';
import { Demands, Obstacle } from './demands';
import { Card } from './elements';
import { FoldingCard } from './folding_card';
import { PLAIN_OFFER, useOffer } from './offer';

const TITLE = 'What leaves this device';

/** The card for the page "Take part". It explains all open runs, because the tab gets tasks from each of them. */
export function OpenRunsConsent(): JSX.Element {
  const dashboard = useModel();
  const open = openRuns(dashboard.runsForTabs);
  const isIdle = dashboard.runList !== null && open.length === 0;
  const plainRuns = open.filter((run) => isPlainOnServerExamples(dashboard, run));
  const others = open.filter((run) => !plainRuns.includes(run));
  return (
    <FoldingCard title={TITLE} id="privacy">
      {isIdle && <Explanation runs={[]} offer={{ state: 'no run' }} ownNoun={null} />}
      {plainRuns.length > 0 && <Explanation runs={plainRuns} offer={PLAIN_OFFER} ownNoun={null} />}
      {others.map((run) => (
        <RunExplanation key={run} run={run} />
      ))}
      <Demands />
    </FoldingCard>
  );
}

/** The card for the one run to which the person adds own examples. */
export function OwnConsent(props: ExplanationProps): JSX.Element {
  return (
    <Card title={TITLE} id="privacy">
      <Explanation {...props} />
      <Demands />
    </Card>
  );
}

/** Return whether a run has no masks and gets none of the person's examples. All such runs share one text. */
function isPlainOnServerExamples(dashboard: Model, run: string): boolean {
  if (run === dashboard.own.run) return false;
  const { helpers } = dashboard.runList!.find((line) => line.run === run)!;
  return helpers === null;
}

function RunExplanation({ run }: { run: string }): JSX.Element {
  const offer = useOffer(run);
  const getsOwnExamples = useModel().own.run === run;
  return <Explanation runs={[run]} offer={offer} ownNoun={getsOwnExamples ? 'examples' : null} />;
}

interface ExplanationProps {
  /** The runs that make this offer. */
  readonly runs: readonly string[];
  /** Null while the offer is being verified. */
  readonly offer: Offer | null;
  /** The word for the person's examples, such as "images". Null if the tab trains only on the server's examples. */
  readonly ownNoun: string | null;
}

/** Explain one offer. `Obstacle` adds a warning if the tab refuses its terms, for example for the person's demands. */
function Explanation({ runs, offer, ownNoun }: ExplanationProps): JSX.Element {
  const { policy } = useModel().tab!.demands;
  if (offer === null) return <p class="lead">Checking the terms of run {runs[0]} …</p>;
  const { summary, helpers, sent, unprotected } = explain(offer, policy, ownNoun);
  const heading = `${nounFor(runs.length, 'Runs')} ${runs.join(', ')}`;
  return (
    <div class="terms">
      {runs.length > 0 && <h3>{heading}</h3>}
      {offer.state === 'open' && <Obstacle terms={offer.terms} isOwn={ownNoun !== null} />}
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
      <FoldedList title="What the tab sends" items={sent} />
      <FoldedList title="What is not protected" items={unprotected} />
    </div>
  );
}

function FoldedList({ title, items }: { title: string; items: readonly string[] }): JSX.Element | null {
  if (items.length === 0) return null;
  return (
    <details>
      <summary>{title}</summary>
      <ul>
        {items.map((item) => (
          <li key={item}>{item}</li>
        ))}
      </ul>
    </details>
  );
}
