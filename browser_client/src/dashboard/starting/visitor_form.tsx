/**
 * The form "Learn from visitors", which starts a run with visitors. It asks what the model sorts, into which classes,
 * and on whose page. visitor_progress.tsx takes over once it is sent.
 */
import type { JSX } from 'preact';
import type { GatewayApi } from '../../gateway/api';
import { type Checked, literal, record, text } from '../../schemas/checks';
import { useModel } from '../context';
import { PageFields, problemsOfPage, useEmbeddingPage } from '../embed/embedding_page';
import { Card, Problem } from '../parts/elements';
import { Heading } from '../parts/heading';
import { newRun } from '../route';
import { accepted, check, CheckedCommand } from './checked_command';
import { forgetDraft, useDraft } from './drafts';
import { Field, Fold, NameField, Options } from './fields';
import { hasAny, useSubmission } from './submission';

/**
 * The fields as the person has typed them. `classes` has a name on each line, and `visitors` is the number per round.
 */
const Form = record({
  name: text(),
  examples: literal('texts', 'multilingual', 'photos'),
  classes: text(),
  visitors: text(),
});
type Form = Checked<typeof Form>;
const EMPTY_FORM: Form = { name: '', examples: 'texts', classes: '', visitors: '5' };

const TEXT_CLASSES_HELP = 'One on each line. The model starts from these names, and from a description after a colon.';
/** For each type of examples, the texts of its radio button, and the placeholder and help of the field "Classes". */
const EXAMPLES = {
  texts: {
    title: 'English texts',
    about: 'Visitors load about 40 MB',
    classes: 'billing: invoices and charges\ndelivery\nreturns',
    help: TEXT_CLASSES_HELP,
  },
  multilingual: {
    title: 'Multilingual texts',
    about: 'Visitors load about 130 MB',
    classes: 'Rechnung: Zahlungen und Gebühren\nLieferung\nRückgabe',
    help: TEXT_CLASSES_HELP,
  },
  photos: {
    title: 'Photos',
    about: 'Visitors load about 30 MB',
    classes: 'robin\nwren\nblackbird',
    help: 'One on each line. The model guesses until visitors have shown it each class.',
  },
};

export const PATH = 'visitor-runs';
const FORM_DRAFT = 'visitor-form';
const REQUESTED_DRAFT = 'requested-run';

/** Return the name of the run that this tab has requested and still waits for, or an empty text, and its setter. */
export const useRequestedRun = () => useDraft(REQUESTED_DRAFT, text(), '');

export const forgetForm = (): void => [FORM_DRAFT, REQUESTED_DRAFT].forEach(forgetDraft);

export function VisitorForm({ api }: { api: GatewayApi }): JSX.Element {
  const dashboard = useModel();
  const [form, setForm] = useDraft(FORM_DRAFT, Form, EMPTY_FORM);
  const [page, setPage] = useEmbeddingPage();
  const [, setRequested] = useRequestedRun();
  const submission = useSubmission(async () => {
    const [ofRun, ofPage] = await Promise.all([
      check(api, PATH, form),
      problemsOfPage(api, { ...page, is_trial: true }),
    ]);
    const problems = { ...ofRun.problems, ...ofPage };
    if (hasAny(problems)) return problems;
    const { run } = await api.post(PATH, form, accepted);
    setRequested(run);
    dashboard.go({ ...newRun('visitors'), requested: run });
    return {};
  });
  const { problems } = submission;
  const fieldProps = (name: Exclude<keyof Form, 'examples'>) => ({
    name,
    value: form[name],
    problem: problems[name],
    onChange(value: string): void {
      submission.dismiss(name);
      setForm({ ...form, [name]: value });
    },
  });
  const { classes, help } = EXAMPLES[form.examples];
  return (
    <form class="one-column" id="visitor-form" onSubmit={submission.submit}>
      <Heading title="Learn from visitors" />
      <Card title="The model">
        <Options
          label="Visitors bring"
          options={EXAMPLES}
          chosen={form.examples}
          onChoose={(examples) => setForm({ ...form, examples })}
        />
        <Field {...fieldProps('classes')} kind="lines" label="Classes" placeholder={classes} help={help} />
      </Card>
      <Card title="Your page">
        <PageFields page={page} onChange={setPage} submission={submission} />
      </Card>
      <Problem>{problems[''] ?? ''}</Problem>
      <div class="tools form-end">
        <button type="submit" disabled={submission.isBusy}>
          Start and get the code
        </button>
        <small>The server downloads and builds the model first.</small>
      </div>
      <Fold title="More settings" hasProblem={Boolean(problems.name || problems.visitors)}>
        <div class="fields">
          <NameField {...fieldProps('name')} />
          <Field
            {...fieldProps('visitors')}
            kind="number"
            label="Visitors in a round"
            help="The model learns after each round. To try it alone, enter 1."
          />
        </div>
        <p class="lead">
          In a terminal, <code>fedbus run start</code> has all other settings, such as <code>--trusted</code> for
          examples to start from, <code>--held-out</code> to measure the model, and <code>--masked</code>.
        </p>
        <CheckedCommand api={api} path={PATH} form={form} />
      </Fold>
    </form>
  );
}
