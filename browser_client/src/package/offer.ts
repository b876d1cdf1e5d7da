/** Works out what the visitor of a page has to agree to before it trains for a gateway's open runs. */
import { type Offer as TermsStatus, offerOf as termsStatusOf, readStatement } from '../privacy/offer';
import { NO_DEMANDS, type Policy, type Terms, whyRefused, whyTooWeak } from '../privacy/policy';
import { explain } from '../privacy/wording';
import { STEP } from '../schemas/generated/constants';
import type { Ref } from '../schemas/generated/protocol';
import type { Offer } from './api';
import { FedbusError } from './errors';
import type { ManifestFiles, RunLine } from './run_line';

/**
 * This warning is needed because anybody can read the token in a page, and fetch the run's models and events with it.
 */
const OTHER_VISITORS =
  'Other visitors can download the model, and read when your device trained. Unless the run is protected, they also see on how many examples.';
const MEGABYTE = 1e6;

/** The gateway from which the page would download models. */
interface ModelHost {
  readonly url: string;
  files(artifacts: Ref): Promise<ManifestFiles>;
}

/** What the visitor agrees to. */
export interface Agreement {
  /** The text that the visitor reads. There is one for all unfinished runs together. */
  readonly offer: Offer;
  /** The least protection that this text promises. The training worker refuses later tasks that have less. */
  readonly policy: Policy;
  /** The visitor's own examples, if the offer mentions them: what they are, and the run and terms that may use them. */
  readonly own: (OwnKind & { readonly terms: Terms | null }) | null;
}

/** The run for which the visitor has examples of their own, and the word for these examples. */
export interface OwnKind {
  readonly run: string;
  /** Such as `images`. */
  readonly noun: string;
}

/**
 * Return what the visitor has to agree to, or null while a run waits for its helpers. `open` are the gateway's entries
 * of its unfinished runs. `own` names the visitor's own examples and their run, if they have any. Throws FedbusError if
 * the page must not train for the runs.
 *
 * The statements of helpers are not verified here, because that needs more code than a page should load before
 * consent. The worker verifies those of each task, and refuses any that are weaker than the agreement.
 */
export async function agreementFor(
  gateway: ModelHost,
  open: readonly RunLine[],
  own: OwnKind | null,
): Promise<Agreement | null> {
  // The state is `awaiting` until all helpers have signed, and then `invalid` or `open`. That last one means that the
  // terms are known, and has nothing to do with the argument `open`. `statuses`, `runs` and `terms` have one order.
  const statuses = open.map((line) => termsStatusOf(line, readStatement));
  if (statuses.some(({ state }) => state === 'awaiting')) return null;
  const runs = open.map(({ run }) => run);
  // The index is -1 without own examples, or if their run is not open.
  const ownIndex = runs.indexOf(own?.run ?? '');
  const terms = statuses.map((status, index) => termsOrThrow(status, open[index]!, index === ownIndex));
  const policy = policyFor(terms);

  // A sentence that applies to several runs appears once in the offer.
  const wordings = statuses.map((status, index) => explain(status, policy, index === ownIndex ? own!.noun : null));
  if (open.length === 0) wordings.push(explain({ state: 'no run' }, policy, null));
  const sentences = (part: 'summary' | 'sent' | 'unprotected'): string[] => {
    const ofAllRuns = wordings.flatMap((wording) => wording[part]);
    return [...new Set(ofAllRuns)];
  };
  const downloads = await describeDownloads(gateway, open);
  const intro = `This page can use your device to train a model for ${new URL(gateway.url).host}.`;
  // Without a run, the visitor agrees to what an unprotected one would get.
  const sends = open.length > 0 ? sentences('sent') : explain({ state: 'open', terms: null }, policy, null).sent;
  // The list of risks always has this warning. If the visitor's own examples are at stake, the main text has it too.
  const warnings = own ? [OTHER_VISITORS] : [];
  const text = [intro, ...sentences('summary'), ...warnings, downloads].join(' ');
  const unprotected = [...sentences('unprotected'), OTHER_VISITORS];
  const offer = { gateway: gateway.url, runs, downloads, sends, unprotected, text };

  // Undefined means that no open run gets own examples, while null means that an unprotected run gets them.
  const ownTerms = terms[ownIndex];
  if (ownTerms === undefined) return { offer, policy, own: null };
  return { offer, policy, own: { run: own!.run, noun: own!.noun, terms: ownTerms } };
}

/** Return a sentence about the downloads. Throws FedbusError if the package has no engine for the only run. */
async function describeDownloads(gateway: ModelHost, open: readonly RunLine[]): Promise<string> {
  const sizes = open.map(async ({ artifacts, run }) => {
    // The package's engines need the set `STEP`, which old artifacts lack, and the trained weights.
    if (artifacts === null) return 0;
    const { files, engines } = await gateway.files(artifacts);
    if (engines[STEP] === undefined && open.length === 1) {
      const hint = 'Its operator must build the artifacts again.';
      throw new FedbusError('engine_unavailable', `only the gateway's own page can train the model of ${run}`, hint);
    }
    const roles = [...(engines[STEP] ?? []), 'trainable'];
    return roles.reduce((sum, role) => sum + (files[role]?.size ?? 0), 0);
  });
  const bytes = (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0);
  const megabytes = bytes < MEGABYTE ? 'less than 1' : Math.round(bytes / MEGABYTE);
  const size = bytes > 0 ? ` (${megabytes} MB)` : '';
  // A run that `has_visitors` learns only from their own examples. It is offered only if it is the single open run.
  const more = open[0]?.has_visitors ? 'what it learns in each round' : 'the examples of each task';
  return `It downloads a training engine (4 to 11 MB), the model${size}, and ${more}.`;
}

/** Return a run's terms, or null if it is not protected. Throws FedbusError if the page must not train for it. */
function termsOrThrow(status: TermsStatus, line: RunLine, getsOwnExamples: boolean): Terms | null {
  const { run } = line;
  const sendsClassSums = Boolean(line.has_visitors && line.has_class_sums);
  const terms = status.state === 'open' ? status.terms : null;
  // Even without demands, a page without HTTPS refuses a protected run, because its code may have been changed.
  let reason =
    status.state === 'invalid' ? status.reason : whyRefused(terms, { ...NO_DEMANDS, isSecure: isSecureContext });
  if (getsOwnExamples && terms) reason ??= whyTooWeak(terms, sendsClassSums);
  if (reason === null) return terms;
  throw new FedbusError(
    'run_refused',
    `the page does not train for ${run}, because ${reason}`,
    "Tell the run's operator.",
  );
}

/** Return the policy that refuses every later run with less protection than all of these have. */
function policyFor(runs: readonly (Terms | null)[]): Policy {
  const policy = { ...NO_DEMANDS, isSecure: isSecureContext };
  const terms = runs.filter((ofRun) => ofRun !== null);
  const areAllProtected = terms.length > 0 && terms.length === runs.length;
  if (!areAllProtected) return policy;
  // A pin requires a helper with this key in every run, so only helpers that all present runs share can be pinned.
  const commonHelpers = terms[0]!.helpers.filter(({ key }) => terms.every((ofRun) => hasHelper(ofRun, key)));
  return {
    ...policy,
    requiresProtection: true,
    pins: new Map(commonHelpers.map(({ name, key }) => [name, key])),
    minNoise: Math.min(...terms.map(({ noise }) => noise)),
    minUsers: Math.min(...terms.map(({ min_users }) => min_users)),
  };
}

const hasHelper = ({ helpers }: Terms, key: string): boolean => helpers.some((helper) => helper.key === key);
