/** The third step: what would leave and what stays, the approval, and what has been sent. */
import type { JSX } from 'preact';
import { askFirst } from '../../ask_first';
import { quantity } from '../../dashboard/format';
import type { Outlook } from '../../schemas/generated/tab';
import type { Site } from '../state/site';
import { Meter, Note, Sentences, Title } from './frame';
import { useLoaded } from './loaded';
import { SentLog } from './sent_log';
import { SendingStatus } from './status';

export function SendStep({ site }: { site: Site }): JSX.Element {
  const { album, state } = site;
  const { value: outlook, problem } = useLoaded(() => album.outlook(), [album.revision, state.sentStamp]);
  const { by, lines } = album.terms!;
  const isApproved = state.decision === 'approved';
  const hasGroups = outlook !== null && outlook.groups > 0;
  const isPossible = site.maySend && hasGroups && !state.lacksGroups;
  return (
    <div class="sheet">
      <Title>{isApproved ? 'What you send' : 'Send a summary of your photos?'}</Title>
      <p class="intro">
        It goes to the coordinator at <b>{site.host}</b>
        {by !== '' && <bdi> ({by})</bdi>}, who makes the shared model from the summaries of all owners.
      </p>
      {problem !== '' && (
        <Note id="outlook-problem" kind="problem">
          <p>{problem}</p>
        </Note>
      )}
      {state.lacksGroups && site.maySend && <LostGroups site={site} />}
      {outlook !== null && !hasGroups && <TooFew site={site} />}
      {isApproved && isPossible && <SendingStatus site={site} />}
      {state.decision === 'withdrawn' && (
        <Note id="withdrawn" kind="caution">
          <p>
            <b>You have withdrawn.</b> The next model is made without your summary.
          </p>
        </Note>
      )}
      {outlook === null && problem === '' && <Meter label="Making the summary" />}
      {outlook !== null && <Terms outlook={outlook} lines={lines} />}
      {!isApproved && isPossible && <Approval site={site} />}
      {(outlook !== null || problem !== '') && <SentLog site={site} />}
      <Withdrawal site={site} />
    </div>
  );
}

const Terms = ({ outlook, lines }: { outlook: Outlook; lines: readonly string[] }): JSX.Element => (
  <section class="card" id="outlook">
    <div class="both-sides">
      <div data-side="stays">
        <h2>Stays on this device</h2>
        <Sentences of={outlook.stays} />
      </div>
      <div data-side="leaves">
        <h2>Is sent</h2>
        <Sentences of={outlook.leaves} />
      </div>
    </div>
    <h2>Good to know</h2>
    <Sentences of={[...outlook.limits, ...outlook.notes]} />
    <details id="full-terms">
      <summary>All details</summary>
      <Sentences of={lines} />
    </details>
  </section>
);

const Approval = ({ site }: { site: Site }): JSX.Element => (
  <div class="tools onward approval">
    <button
      type="button"
      class="large"
      id="approve"
      disabled={site.adding.activity !== null}
      onClick={() => site.approveAndSend()}
    >
      Approve and send
    </button>
    <small>{site.adding.activity === null ? 'You can withdraw later.' : 'Wait until your photos are done.'}</small>
  </div>
);

function TooFew({ site }: { site: Site }): JSX.Element {
  const needed = site.album.terms!.min_count;
  return (
    <Note id="too-few" kind="caution">
      <p>
        <b>You have too few photos to send anything.</b> A summary hides each photo in a group of at least{' '}
        {quantity(needed, 'different ones')}. You still get the shared model.
      </p>
      {site.mayAddPhotos && (
        <button type="button" onClick={() => site.go('photos')}>
          Add photos
        </button>
      )}
    </Note>
  );
}

function LostGroups({ site }: { site: Site }): JSX.Element {
  const declare = async (): Promise<void> => {
    const title = 'Are all of these other photos?';
    const details =
      'If some were in your earlier summary, the coordinator could compare the two summaries, and find single ' +
      'photos. The new summary replaces the earlier one in the model.';
    if (await askFirst({ title, details, action: 'Yes, all are other photos' })) site.declareOtherPhotos();
  };
  return (
    <Note id="lost-groups" kind="caution">
      <p>
        <b>This browser sends nothing.</b> A summary was sent with this link before, from another browser or before this
        one was cleared. A second summary of the same photos could reveal single photos. The earlier one stays in the
        model unless you withdraw, and you still get each new model.
      </p>
      <button type="button" class="quiet" id="other-photos" onClick={() => void declare()}>
        These are other photos than those I sent before
      </button>
    </Note>
  );
}

/** An owner whose earlier summary comes from another browser can withdraw it too, without any approval here. */
export function Withdrawal({ site }: { site: Site }): JSX.Element | null {
  const { decision, lacksGroups } = site.state;
  const takesPart = decision === 'approved' || (decision === 'undecided' && lacksGroups);
  if (!takesPart || !site.maySend) return null;
  const withdraw = async (): Promise<void> => {
    const details =
      'This page sends no more summaries, and the next model is made without yours. What you have sent stays with ' +
      'the coordinator, and earlier models do not change. You keep your labels, and can approve again.';
    if (await askFirst({ title: 'Withdraw from this run?', details, action: 'Withdraw' })) site.withdraw();
  };
  return (
    <div class="tools">
      <button type="button" class="danger" id="withdraw" onClick={() => void withdraw()}>
        Withdraw
      </button>
      <small>The next model is then made without your summary.</small>
    </div>
  );
}
