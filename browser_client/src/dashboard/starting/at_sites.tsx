/**
 * The page "Train at sites", which leads a coordinator through the steps that start a run at sites. Each step is
 * ticked off when the gateway reports its result.
 */
import type { JSX } from 'preact';
import { useRef } from 'preact/hooks';
import { type Checked, literal, record, text } from '../../schemas/checks';
import { WITHHELD } from '../../schemas/generated/events';
import type { SiteState } from '../../schemas/generated/gateway';
import { useModel } from '../context';
import { CopyBlock } from '../embed/copy_block';
import { SITE_NAME } from '../owners/names';
import { Chip, Link } from '../parts/elements';
import { Heading } from '../parts/heading';
import { useDraft } from './drafts';
import { Field, Options } from './fields';
import { PhotoSitesForm } from './photo_sites_form';
import { approveCommand, inviteCommand, isThisMachine, startCommands, WITH_CLASSES } from './site_commands';
import { stateAt, Step } from './steps';

const Form = record({ names: text(), data: literal('table', 'texts', 'photos', 'unlabelled'), column: text() });
const EXAMPLE_SITES = 'lyon oslo bern';
const DATA = {
  table: { title: 'Tables', about: 'With the same columns' },
  texts: { title: 'English texts', about: 'Each with its class' },
  photos: { title: 'Labelled photos', about: 'A folder for each class' },
  unlabelled: { title: 'Unlabelled photos', about: 'Owners need only a browser' },
};

/** Ask what the sites have, and show the way to their run. `gateway` is the URL at which the sites will connect. */
export function AtSites({ gateway }: { gateway: string }): JSX.Element {
  const { sites, api, me } = useModel();
  const [form, setForm] = useDraft('site-form', Form, { names: '', data: 'table', column: '' });
  const invited = sites.filter(({ state }) => state !== 'revoked');
  const needsNoTerminal = form.data === 'unlabelled' && api !== null && me?.steers !== false;
  return (
    <div class="one-column">
      <Heading title="Train at sites" />
      <div class="card">
        <Options
          label="The sites have"
          options={DATA}
          chosen={form.data}
          onChoose={(data) => setForm({ ...form, data })}
        />
      </div>
      {needsNoTerminal ? (
        <PhotoSitesForm api={api} invited={invited} />
      ) : (
        <Steps gateway={gateway} invited={invited} form={form} setForm={setForm} />
      )}
    </div>
  );
}

/** Show the four steps with their commands. */
function Steps(props: {
  gateway: string;
  invited: readonly SiteState[];
  form: Checked<typeof Form>;
  setForm: (form: Checked<typeof Form>) => void;
}): JSX.Element {
  const { gateway, invited, form, setForm } = props;
  const connected = invited.filter(({ state }) => state === 'connected').map(({ site }) => site);
  const chosen = invited.filter(({ site }) => connected.length === 0 || connected.includes(site));
  const hasBudget = chosen.some(({ budget }) => budget !== null);
  const isUnlabelled = form.data === 'unlabelled';
  const hasPhotos = isUnlabelled || form.data === 'photos';
  const started = useStartedRuns();
  let currentStep = 4;
  if (invited.length === 0) currentStep = 1;
  else if (connected.length === 0) currentStep = 2;
  else if (started.length === 0) currentStep = 3;
  return (
    <ol class="card stepper">
      <Step title="Invite the sites" state={stateAt(1, currentStep)}>
        <Invite
          gateway={gateway}
          names={form.names}
          hasPhotos={hasPhotos}
          onChange={(names) => setForm({ ...form, names })}
        />
      </Step>
      <Step title="Each site joins" state={stateAt(2, currentStep)}>
        <p class="lead">
          Send each site the <code>fedbus site join</code> command that the invitation prints. It runs that beside its
          data, and leaves it running.{' '}
          {!isUnlabelled && (
            <>
              It sends the summary of its data after its own <code>fedbus site approve @summary</code>
            </>
          )}
        </p>
        <Joined sites={invited} needsSummaries={!isUnlabelled} />
      </Step>
      <Step title="Start the run" state={stateAt(3, currentStep)}>
        {form.data === 'table' && (
          <Field
            name="column"
            label="Column to predict"
            help="If empty: the column label, class, target or y."
            value={form.column}
            problem=""
            onChange={(column) => setForm({ ...form, column })}
          />
        )}
        {form.data !== 'unlabelled' && (
          <Commands text={startCommands(connected, form.data, form.column.trim(), hasBudget)} hasBudget={hasBudget} />
        )}
        {isUnlabelled && <Commands text={WITH_CLASSES} hasBudget={false} />}
      </Step>
      <Step title="Follow it" state={stateAt(4, currentStep)}>
        {started.length === 0 && <p class="lead">The run appears here as soon as it has started.</p>}
        {started.map((run) => (
          <p key={run}>
            <Link to={{ view: 'run', run }}>{run}</Link> has started. Each site joins it after its own{' '}
            <code>{approveCommand(run)}</code>
          </p>
        ))}
      </Step>
    </ol>
  );
}

const Commands = ({ text, hasBudget }: { text: string; hasBudget: boolean }): JSX.Element => (
  <>
    <CopyBlock id="start-commands" label="commands" text={text} />
    {hasBudget && (
      <p class="lead">
        A site has a privacy budget. This prints the command that starts the run, and how much of it that spends.
      </p>
    )}
    <small>
      <code>fedbus run start --help</code> lists all other settings, such as secure aggregation and differential
      privacy.
    </small>
  </>
);

/**
 * Return the runs at sites that have started since this view opened. An earlier run can stay open for weeks, and a new
 * one that is solved from the sites' sums can end within seconds, so their states tell nothing.
 */
function useStartedRuns(): readonly string[] {
  const { runList } = useModel();
  const earlier = useRef<ReadonlySet<string> | null>(null);
  if (runList === null) return [];
  earlier.current ??= new Set(runList.map(({ run }) => run));
  const atSites = runList.filter((line) => line.is_at_sites).map(({ run }) => run);
  return atSites.filter((run) => !earlier.current!.has(run));
}

/** Ask for the names of the sites, and show the command that invites them. */
function Invite(props: {
  gateway: string;
  names: string;
  hasPhotos: boolean;
  onChange: (names: string) => void;
}): JSX.Element {
  const { gateway, names, hasPhotos, onChange } = props;
  const sites = names.match(/[^\s,]+/g) ?? EXAMPLE_SITES.split(' ');
  const wrong = sites.find((site) => !SITE_NAME.test(site));
  const { host, hostname } = new URL(gateway);
  return (
    <>
      <Field
        name="sites"
        label="Names of the sites"
        placeholder={EXAMPLE_SITES}
        help="Run the commands on the server, in the folder of fedbus up."
        value={names}
        problem={wrong && `“${wrong}” is no name: use up to 40 of a to z, digits, - and _`}
        onChange={onChange}
      />
      {wrong === undefined && (
        <CopyBlock id="invite-command" label="command" text={inviteCommand(gateway, sites, hasPhotos)} />
      )}
      {isThisMachine(hostname) && (
        <p class="caution">
          Only this machine can reach {host}. For other machines, put in the server's public https address.
        </p>
      )}
    </>
  );
}

/** List the invited sites. `withheld` is the reason why a site does not send the summary of its data. */
const Joined = ({ sites, needsSummaries }: { sites: readonly SiteState[]; needsSummaries: boolean }): JSX.Element => (
  <ul class="plain joined" id="joined" aria-live="polite">
    {sites.map(({ site, state, withheld }) => (
      <li key={site}>
        <b>{site}</b>
        {withheld && needsSummaries && <small>Its summary {WITHHELD[withheld]}.</small>}
        {state === 'connected' ? <Chip kind={state}>connected</Chip> : <Chip kind="absent">not connected</Chip>}
      </li>
    ))}
  </ul>
);
