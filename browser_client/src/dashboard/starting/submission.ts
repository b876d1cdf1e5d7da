/** Sends a form to the gateway, and keeps the problems that it finds in the fields. */
import { useEffect, useState } from 'preact/hooks';
import { GatewayError } from '../../gateway/api';
import { asSentence } from '../format';

/** Milliseconds without typing after which the gateway checks a form. */
export const CHECK_AFTER_MS = 250;

/** What to correct, by the name of the field. The empty name stands for the whole form. */
export type Problems = Readonly<Record<string, string>>;

export const hasAny = (problems: Problems): boolean => Object.keys(problems).length > 0;

export interface Submission {
  readonly problems: Problems;
  readonly isBusy: boolean;
  submit(event?: Event): void;
  /** Hide the problem of a field that the person is correcting. */
  dismiss(field: string): void;
}

/** Submit a form with `send`, which returns its problems. The first wrong field then gets the focus. */
export function useSubmission(send: () => Promise<Problems>): Submission {
  const [problems, setProblems] = useState<Problems>({});
  const [isBusy, setBusy] = useState(false);
  // Depend on `isBusy` only, so that dismissing one problem does not move the focus while the person types.
  useEffect(() => {
    if (!isBusy && hasAny(problems)) document.querySelector<HTMLElement>('[aria-invalid=true]')?.focus();
  }, [isBusy]);
  const submit = async (event?: Event): Promise<void> => {
    event?.preventDefault();
    setBusy(true);
    try {
      setProblems(await send());
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      setProblems({ '': asSentence(error.message) });
    } finally {
      setBusy(false);
    }
  };
  return { problems, isBusy, submit, dismiss: (field) => setProblems({ ...problems, [field]: '' }) };
}
