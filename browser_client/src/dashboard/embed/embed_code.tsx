/**
 * Gives the website's owner the HTML that lets visitors take part in a run. The gateway creates that code, with a new
 * token for the website's origin.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { askFirst } from '../../ask_first';
import type { GatewayApi } from '../../gateway/api';
import { type Checked, integer, optional, record, text } from '../../schemas/checks';
import { useModel } from '../context';
import { FILE_SUFFIX } from '../model';
import { Advice } from '../parts/advice';
import { Problem } from '../parts/elements';
import { useDraft } from '../starting/drafts';
import { hasAny, useSubmission } from '../starting/submission';
import { ClientElement } from './client_element';
import { CopyBlock } from './copy_block';
import { PageFields, problemsOfPage, useEmbeddingPage } from './embedding_page';

/**
 * The gateway's response with the code. `link` and `preview`, the attributes for a `<fedbus-client>` element, let
 * people try the run without the website. `clients` is the token's limit of simultaneous connections.
 */
const Embedded = record({
  html: text(),
  link: text(),
  preview: record({ token: text(), owner: text(), policy: text() }),
  origin: text(),
  token_id: text(),
  clients: integer(1),
  warning: text(),
});

/**
 * Show the form that creates the code, or the equivalent command if this dashboard may not create tokens. With
 * `isRequested`, the person has just entered their website while starting the run, so the form submits itself.
 */
export function EmbedCode({ run, isRequested = false }: { run: string; isRequested?: boolean }): JSX.Element | null {
  const dashboard = useModel();
  // Creating a token needs a gateway that has accepted the dashboard's token (`me`), and a run that is not from a file.
  if (dashboard.api === null || dashboard.me === null || run.endsWith(FILE_SUFFIX)) return null;
  if (dashboard.mayManage) return <FormOrCode key={run} api={dashboard.api} run={run} isRequested={isRequested} />;
  return (
    <>
      <p class="lead">On the server, this command prints the code. Give it the address of your page.</p>
      <CopyBlock label="command" text={`fedbus token create --role train --run ${run} --origin https://shop.example`} />
    </>
  );
}

/** Ask for the details of the website until the gateway has created the code, and then show the code. */
function FormOrCode({ api, run, isRequested }: { api: GatewayApi; run: string; isRequested: boolean }): JSX.Element {
  const [page, setPage] = useEmbeddingPage();
  // The gateway shows a token only once, so keep the code in the tab's session storage. That is safe for a public
  // token.
  const [embedded, setEmbedded] = useDraft(`embedded.${run}`, optional(Embedded), null);
  const submission = useSubmission(async () => {
    const problems = await problemsOfPage(api, page);
    if (!hasAny(problems)) setEmbedded(await api.post(`runs/${run}/pages`, { ...page, gateway: api.base }, Embedded));
    return problems;
  });
  useEffect(() => {
    if (isRequested) submission.submit();
  }, []);
  if (embedded !== null && !submission.isBusy) return <Code {...embedded} onAnother={() => setEmbedded(null)} />;
  return (
    <form id="embed-form" onSubmit={submission.submit}>
      <PageFields page={page} onChange={setPage} submission={submission} />
      <Problem>{submission.problems[''] ?? ''}</Problem>
      <div class="tools form-end">
        <button type="submit" disabled={submission.isBusy}>
          Create the code
        </button>
        <small>It contains a new public token, for this run only.</small>
      </div>
    </form>
  );
}

function Code(props: Checked<typeof Embedded> & { onAnother: () => void }): JSX.Element {
  const { html, link, origin, token_id, clients, warning, preview, onAnother } = props;
  const [isTrying, setTrying] = useState(false);
  const forget = async (): Promise<void> => {
    const details = `The code for ${origin} keeps working, but cannot be shown again. Copy it first.`;
    if (await askFirst({ title: 'Replace this code?', details, action: 'Replace it' })) onAnother();
  };
  return (
    <>
      <p>
        Paste these two lines into any page of <b>{origin}</b>.
      </p>
      <CopyBlock id="embed-code" label="code" text={html} isMain />
      {warning !== '' && (
        <p class="caution">
          <Advice>{warning}</Advice>
        </p>
      )}
      <p class="lead">
        The token is public. Anybody who has it can read this run's models and events, and send labels, with up to{' '}
        {clients} connections at once. To end it: <code>fedbus token revoke {token_id}</code>
      </p>
      <div class="tools">
        <button type="button" class="quiet" aria-expanded={isTrying} onClick={() => setTrying(!isTrying)}>
          Try it as a visitor
        </button>
        <button type="button" class="quiet" onClick={() => void forget()}>
          Code for another site
        </button>
      </div>
      {isTrying && (
        <>
          <ClientElement {...preview} />
          <p class="lead">Your labels count. Others can try it with this link:</p>
          <CopyBlock label="link" text={link} />
        </>
      )}
    </>
  );
}
