/** The form that starts a run at sites with unlabelled photos, and invites their owners. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { GatewayApi } from '../../gateway/api';
import { list, record, text } from '../../schemas/checks';
import type { SiteState } from '../../schemas/generated/gateway';
import { useModel } from '../context';
import { asSentence, shortList } from '../format';
import { OwnerLinks } from '../gateway_state';
import { AddressCaution } from '../owners/links';
import { ownerNames } from '../owners/names';
import { Problem } from '../parts/elements';
import { check, CheckedCommand } from './checked_command';
import { forgetDraft, useDraft } from './drafts';
import { Field, Fold } from './fields';
import { PhotoSitesProgress } from './photo_sites_progress';
import { hasAny, type Problems, useSubmission } from './submission';

const PATH = 'site-runs';
/**
 * `omitted` are the invited sites that do not take part. `requested` is the run that the gateway prepares, and
 * `linked` are the owners whom this form has invited. The draft is stored, so it never has their tokens.
 */
const Draft = record({
  name: text(),
  by: text(),
  classes: text(),
  owners: text(),
  omitted: list(text()),
  requested: text(),
  linked: list(text()),
});
const EMPTY = { name: '', by: '', classes: '', owners: '', omitted: [], requested: '', linked: [] };
const Started = record({ run: text(), links: OwnerLinks });
const DRAFT = 'photo-sites-form';
const CLASSES_HELP =
  'One on each line, in English. A description after a colon helps, and “other” collects all remaining photos.';
const OWNERS_HELP =
  'One on each line. Each gets a link, and needs only a browser. A run cannot take further owners later.';

export function PhotoSitesForm({ api, invited }: { api: GatewayApi; invited: readonly SiteState[] }): JSX.Element {
  const dashboard = useModel();
  const [draft, setDraft] = useDraft(DRAFT, Draft, EMPTY);
  const [failure, setFailure] = useState('');
  const sites = invited.map(({ site }) => site).filter((site) => !draft.omitted.includes(site));
  const typed = ownerNames(draft.owners);
  const owners = typed.problem ? [] : typed.names;
  const form = { name: draft.name, by: draft.by, classes: draft.classes, sites, owners, address: api.base };
  const submission = useSubmission(async () => {
    setFailure('');
    const checked = await check(api, PATH, form);
    const problems = { ...checked.problems, ...ownProblems(draft.name, draft.by, typed.problem) };
    if (hasAny(problems)) return problems;
    const { run, links } = await dashboard.callGateway(() => api.post(PATH, form, Started));
    dashboard.keepLinks(links);
    // If the start fails, the form returns with these owners among the invited sites, and their links stay valid.
    setDraft({ ...draft, owners: '', requested: run, linked: [...draft.linked, ...owners] });
    return {};
  });
  const { problems } = submission;
  const fieldProps = (name: 'name' | 'by' | 'classes' | 'owners') => ({
    name,
    value: draft[name],
    problem: problems[name],
    onChange(value: string): void {
      submission.dismiss(name);
      setDraft({ ...draft, [name]: value });
    },
  });
  const omit = (omitted: string[]): void => {
    submission.dismiss('sites');
    setDraft({ ...draft, omitted });
  };
  const fail = (reason: string): void => {
    const onLinks = draft.linked.length > 0 ? ' The owners are now among the invited sites, and keep their links.' : '';
    setFailure(asSentence(reason) + onLinks);
    setDraft({ ...draft, requested: '' });
  };
  if (draft.requested) {
    const linked = draft.linked.filter((site) => !draft.omitted.includes(site));
    const ends = { onStarted: () => forgetDraft(DRAFT), onFailure: fail };
    return <PhotoSitesProgress api={api} path={PATH} run={draft.requested} owners={linked} {...ends} />;
  }
  const showsNames = typed.areChanged && !typed.problem;
  return (
    <form id="photo-sites-form" class="card" onSubmit={submission.submit}>
      <div class="fields">
        <Field
          {...fieldProps('classes')}
          kind="lines"
          label="Classes"
          placeholder={'scratch\ndent\nfine: a part without any damage'}
          help={CLASSES_HELP}
        />
        <Field
          {...fieldProps('owners')}
          kind="lines"
          label="Owners of photos"
          placeholder={'Anna’s shop\nLyon\nOslo'}
          help={showsNames ? `They will be named ${shortList(owners)}.` : OWNERS_HELP}
        />
        <Field {...fieldProps('name')} label="Name of the run" placeholder="parts" help="Letters, digits, - and _." />
        <Field {...fieldProps('by')} label="Your name" help="The owners read who asks them." />
      </div>
      {invited.length > 0 && <InvitedChoice invited={invited} chosen={sites} onOmit={omit} />}
      <AddressCaution address={api.base} />
      <Problem>{problems.sites ? asSentence(problems.sites) : problems[''] || failure}</Problem>
      <div class="tools form-end">
        <button type="submit" disabled={submission.isBusy}>
          Start the run
        </button>
        <small>The server downloads and builds SigLIP 2 first. No photo leaves its owner.</small>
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

/** Return the problems that the gateway does not see. It has defaults for both names, but owners need real ones. */
function ownProblems(name: string, by: string, ofOwners: string): Problems {
  const problems: Record<string, string> = {};
  if (name.trim() === '') problems.name = 'give the run a short name, which the owners will see';
  if (by.trim() === '') problems.by = 'enter the name that the owners know you by';
  if (ofOwners) problems.owners = ofOwners;
  return problems;
}

/** Ask which of the sites that are invited already take part too. */
function InvitedChoice(props: {
  invited: readonly SiteState[];
  chosen: readonly string[];
  onOmit: (omitted: string[]) => void;
}): JSX.Element {
  const { invited, chosen, onOmit } = props;
  const all = invited.map(({ site }) => site);
  const omitted = all.filter((site) => !chosen.includes(site));
  const choose = (site: string, takesPart: boolean): void =>
    onOmit(takesPart ? omitted.filter((other) => other !== site) : [...omitted, site]);
  return (
    <fieldset class="radio-cards">
      <legend>
        Invited sites that take part with the links they have{' '}
        <button type="button" class="mini" onClick={() => onOmit(chosen.length > 0 ? all : [])}>
          {chosen.length > 0 ? 'Choose none' : 'Choose all'}
        </button>
      </legend>
      {invited.map(({ site, state }) => (
        <label key={site}>
          <input
            type="checkbox"
            checked={chosen.includes(site)}
            onChange={(event) => choose(site, event.currentTarget.checked)}
          />
          {site}
          <small>{state === 'connected' ? 'Here now' : 'Can join later'}</small>
        </label>
      ))}
    </fieldset>
  );
}
