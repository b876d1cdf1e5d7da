/** The form that starts a run at sites with unlabelled photos. It asks for a name, the classes and the sites. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { GatewayApi } from '../../gateway/api';
import { list, record, text } from '../../schemas/checks';
import type { SiteState } from '../../schemas/generated/gateway';
import { useModel } from '../context';
import { asSentence, capital } from '../format';
import { Problem } from '../parts/elements';
import { useProgress, Working } from './build_progress';
import { accepted, check, CheckedCommand } from './checked_command';
import { forgetDraft, useDraft } from './drafts';
import { Field, Fold } from './fields';
import { hasAny, useSubmission } from './submission';

const PATH = 'site-runs';
/** `omitted` are the invited sites that do not take part, and `requested` is the run that the gateway prepares. */
const Draft = record({ name: text(), classes: text(), omitted: list(text()), requested: text() });
const DRAFT = 'photo-sites-form';
const NAME_HELP = 'Each owner types it to approve the run. Letters, digits, - and _.';
const NO_NAME = 'give the run a short name, because each owner types it to approve the run';
const CLASSES_HELP =
  'One on each line, in English. A description after a colon helps, and “other” collects all remaining photos.';

export function PhotoSitesForm({ api, invited }: { api: GatewayApi; invited: readonly SiteState[] }): JSX.Element {
  const [draft, setDraft] = useDraft(DRAFT, Draft, { name: '', classes: '', omitted: [], requested: '' });
  const [failure, setFailure] = useState('');
  const sites = invited.map(({ site }) => site).filter((site) => !draft.omitted.includes(site));
  const form = { name: draft.name, classes: draft.classes, sites };
  const submission = useSubmission(async () => {
    setFailure('');
    const { problems } = await check(api, PATH, form);
    if (draft.name.trim() === '') return { ...problems, name: NO_NAME };
    if (hasAny(problems)) return problems;
    const { run } = await api.post(PATH, form, accepted);
    setDraft({ ...draft, requested: run });
    return {};
  });
  const { problems } = submission;
  const fieldProps = (name: 'name' | 'classes') => ({
    name,
    value: draft[name],
    problem: problems[name],
    onChange(value: string): void {
      submission.dismiss(name);
      setDraft({ ...draft, [name]: value });
    },
  });
  const choose = (site: string, takesPart: boolean): void => {
    submission.dismiss('sites');
    const others = draft.omitted.filter((other) => other !== site);
    setDraft({ ...draft, omitted: takesPart ? others : [...others, site] });
  };
  const fail = (reason: string): void => {
    setFailure(asSentence(reason));
    setDraft({ ...draft, requested: '' });
  };
  if (draft.requested) return <Preparation api={api} run={draft.requested} onFailure={fail} />;
  return (
    <form id="photo-sites-form" onSubmit={submission.submit}>
      <Field {...fieldProps('name')} label="Name of the run" placeholder="parts" help={NAME_HELP} />
      <Field
        {...fieldProps('classes')}
        kind="lines"
        label="Classes"
        placeholder={'scratch\ndent\nfine: a part without any damage'}
        help={CLASSES_HELP}
      />
      <fieldset class="radio-cards" hidden={invited.length === 0}>
        <legend>Sites that take part</legend>
        {invited.map(({ site, state }) => (
          <label key={site}>
            <input
              type="checkbox"
              checked={sites.includes(site)}
              onChange={(event) => choose(site, event.currentTarget.checked)}
            />
            {site}
            <small>{state === 'connected' ? 'Connected' : 'Not connected; it can join later'}</small>
          </label>
        ))}
      </fieldset>
      <Problem>{problems.sites ? asSentence(problems.sites) : problems[''] || failure}</Problem>
      <div class="tools form-end">
        <button type="submit" disabled={submission.isBusy}>
          Start the run
        </button>
        <small>The server downloads and builds SigLIP 2 first. No photo leaves its site.</small>
      </div>
      <Fold title="More settings" hasProblem={false}>
        <p class="lead">
          In a terminal, <code>fedbus run start</code> has all other settings, such as <code>--masked</code>.
        </p>
        <CheckedCommand api={api} path={PATH} form={form} />
      </Fold>
    </form>
  );
}

/** Show what the gateway is doing, and open the run's page once it has started. */
function Preparation(props: { api: GatewayApi; run: string; onFailure: (reason: string) => void }): JSX.Element {
  const { api, run, onFailure } = props;
  const dashboard = useModel();
  const { phase, detail } = useProgress(api, PATH, run);
  useEffect(() => {
    if (phase === 'failed') onFailure(detail);
    if (phase !== 'started') return;
    forgetDraft(DRAFT);
    dashboard.go({ view: 'run', run });
  }, [phase]);
  return (
    <>
      <Working text={phase === 'building' ? capital(detail) || 'Getting ready' : 'Storing the model'} />
      <small>This can take a few minutes. The run also starts if you leave this page.</small>
    </>
  );
}
