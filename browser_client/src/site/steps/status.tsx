/** Says how far the owner's labels are on their way into the model, and offers to send those that are not. */
import type { JSX } from 'preact';
import { asSentence } from '../../dashboard/format';
import type { Site } from '../state/site';
import { Meter } from './frame';

interface Status {
  readonly title: string;
  readonly detail: string;
}

export function statusOf(site: Site): Status {
  const { sending } = site;
  const { decision, model, end, lacksGroups } = site.state;
  if (decision === 'withdrawn') {
    return { title: 'You have withdrawn.', detail: 'The next model is made without your summary.' };
  }
  if (lacksGroups && site.maySend) {
    return { title: 'This browser sends nothing.', detail: 'It does not know your earlier summary.' };
  }
  if (end !== null && sending.stage !== 'included') {
    return { title: 'The model does not have your latest summary.', detail: 'The run has ended.' };
  }
  switch (sending.stage) {
    case 'sending':
      return { title: 'Sending your summary…', detail: sending.message };
    case 'sent':
      return { title: 'Sent. The model is being made…', detail: '' };
    case 'waiting':
      return { title: 'Sent. The model waits for other owners.', detail: sending.message };
    case 'included':
      return { title: 'The model has your latest summary.', detail: '' };
    case 'unsent':
      if (site.news !== null) return { title: `Since your last summary: ${site.news}.`, detail: '' };
      return {
        title: model === null ? 'There is no model yet.' : 'The model does not have your latest summary yet.',
        detail: model === null ? 'Sending your summary makes one.' : '',
      };
  }
}

/** The button that sends. Before the approval, it leads to the step that asks for that. */
export function SendNews({ site }: { site: Site }): JSX.Element {
  const { news, state } = site;
  if (state.decision !== 'approved' || state.lacksGroups || !site.hasEnoughPhotos) {
    return (
      <button type="button" id="go-on" onClick={() => site.go('send')}>
        {state.lacksGroups ? 'See why' : 'Next: send'}
      </button>
    );
  }
  return (
    <button type="button" id="send-news" disabled={site.adding.activity !== null} onClick={() => site.send()}>
      {site.hasNewPhotos ? 'Send a new summary' : `Send ${news ?? 'now'}`}
    </button>
  );
}

export function SendingStatus({ site }: { site: Site }): JSX.Element {
  const { sending } = site;
  const { problem } = site.state;
  const { title, detail } = statusOf(site);
  const isBusy = site.maySend && problem === '' && ['sending', 'sent'].includes(sending.stage);
  const hasNews = site.maySend && site.album.count > 0 && sending.stage === 'unsent';
  return (
    <section class="card working" id="sending" data-stage={sending.stage}>
      <p role="status">
        <b>{title}</b> {detail !== '' && <span class="soft">{asSentence(detail)}</span>}
      </p>
      {hasNews && <SendNews site={site} />}
      {!hasNews && sending.stage === 'included' && site.maySend && (
        <button type="button" class="quiet" id="label-more" onClick={() => site.go('label')}>
          Label more
        </button>
      )}
      {isBusy && <Meter label="Sending" />}
      {problem !== '' && (
        <p class="problem" role="alert" id="send-problem">
          {asSentence(problem)}
        </p>
      )}
    </section>
  );
}
