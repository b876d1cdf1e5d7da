/**
 * The form fields for the page on which visitors take part: its address, the website's owner, and its privacy policy.
 */
import type { JSX } from 'preact';
import type { GatewayApi } from '../../gateway/api';
import { type Checked, named, record, text } from '../../schemas/checks';
import { useDraft } from '../starting/drafts';
import { Field } from '../starting/fields';
import type { Problems, Submission } from '../starting/submission';

const EmbeddingPage = record({ address: text(), owner: text(), policy: text() });
type EmbeddingPage = Checked<typeof EmbeddingPage>;
const checkResult = record({ problems: named(text()) });

/**
 * Return the fields' values and their setter. All forms share one draft, because the next run is probably for the same
 * website.
 */
export const useEmbeddingPage = () => useDraft('owners-page', EmbeddingPage, { address: '', owner: '', policy: '' });

/** Let the gateway check the fields, and return a message for each faulty one, by its name. */
export async function problemsOfPage(api: GatewayApi, page: EmbeddingPage & { is_trial?: boolean }): Promise<Problems> {
  return (await api.post('pages/check', { ...page, gateway: api.base }, checkResult)).problems;
}

/** The three fields. `submission` has the problems from the last attempt to submit. Editing a field clears its own. */
export function PageFields(props: {
  page: EmbeddingPage;
  onChange: (page: EmbeddingPage) => void;
  submission: Submission;
}): JSX.Element {
  const { page, onChange, submission } = props;
  const propsOf = (name: keyof EmbeddingPage) => ({
    name,
    value: page[name],
    problem: submission.problems[name],
    onChange(value: string): void {
      submission.dismiss(name);
      onChange({ ...page, [name]: value });
    },
  });
  return (
    <div class="fields page-fields">
      <Field
        {...propsOf('address')}
        kind="url"
        label="Address of the page"
        placeholder="localhost:8000"
        help="A public address needs a run with trusted examples or a test set."
      />
      <Field {...propsOf('owner')} label="Owner" placeholder="Example Shop" help="The consent names the owner." />
      <Field
        {...propsOf('policy')}
        kind="url"
        label="Privacy policy (optional)"
        placeholder="/privacy"
        help="The consent links to it."
      />
    </div>
  );
}
