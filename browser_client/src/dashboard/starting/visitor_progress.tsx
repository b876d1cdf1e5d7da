/**
 * The page after the form "Learn from visitors". It follows the gateway from building the model to the code that the
 * website's owner pastes into a page.
 */
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import type { GatewayApi } from '../../gateway/api';
import { EmbedCode } from '../embed/embed_code';
import { asSentence, capital } from '../format';
import { Banner, Card, Link } from '../parts/elements';
import { Heading } from '../parts/heading';
import { newRun } from '../route';
import { useProgress, Working } from './build_progress';
import { stateAt, Step } from './steps';
import { forgetForm, PATH, useRequestedRun } from './visitor_form';

const STEP_OF_PHASE = { building: 1, starting: 2, started: 3 };

export function VisitorProgress({ api, run }: { api: GatewayApi; run: string }): JSX.Element {
  const { phase, detail } = useProgress(api, PATH, run);
  // With `isRequested`, `EmbedCode` creates a token for the website without asking. That must happen only in the tab
  // that submitted the form, and only once. So `forgetForm` clears the stored request as soon as the run has started.
  const [requested] = useRequestedRun();
  const isRequested = requested === run;
  useEffect(() => {
    if (phase === 'started' && isRequested) forgetForm();
  }, [phase]);
  if (phase === 'failed') {
    return (
      <div class="one-column">
        <Heading title="The run did not start" />
        <Banner role="alert">{asSentence(detail)}</Banner>
        <Link to={newRun('visitors')} class="button">
          Back to the form
        </Link>
      </div>
    );
  }
  const current = STEP_OF_PHASE[phase];
  return (
    <div class="one-column">
      <Heading title="Learn from visitors" />
      <ol class="card stepper">
        <Step title="Build the model" state={stateAt(1, current)}>
          {phase === 'building' && (
            <>
              <Working text={capital(detail) || 'Getting ready'} />
              <small>This can take a few minutes. The run also starts if you leave this page.</small>
            </>
          )}
        </Step>
        <Step title="Start the run" state={stateAt(2, current)}>
          {phase === 'starting' && <Working text="Storing the model" />}
          {phase === 'started' && (
            <p class="lead" role="status">
              <Link to={{ view: 'run', run }}>{run}</Link> has started. Its page shows what the model learns.
            </p>
          )}
        </Step>
        <Step title="Put it on your page" state={stateAt(3, current)}>
          {phase === 'started' && <EmbedCode run={run} isRequested={isRequested} />}
        </Step>
      </ol>
      {phase === 'started' && <BeforeGoingPublic />}
    </div>
  );
}

const BeforeGoingPublic = (): JSX.Element => (
  <Card title="Before your page is public" id="before-public">
    <p>
      <b>Anybody can teach the model wrong labels.</b> On the run’s page, you can take a visitor’s labels out. To guard
      a public page, start its run with <code>fedbus run start</code> and these options:
    </p>
    <ul>
      <li>
        <code>--trusted FILE</code> has about five examples of each class. Labels that they contradict are left out.
      </li>
      <li>
        <code>--held-out FILE</code> has other examples. A model that is clearly worse on them is held back.
      </li>
    </ul>
    <p class="lead">
      Visitors see English buttons and messages. To translate them, see “In your language” in the README of{' '}
      <a href="fedbus-client.tgz" download>
        the package fedbus-client
      </a>
      .
    </p>
  </Card>
);
