/** Lets the gateway check the form of a run whose model it has to build, and shows the equivalent command. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { GatewayApi } from '../../gateway/api';
import { named, record, text } from '../../schemas/checks';
import { CopyBlock } from '../embed/copy_block';
import { useLoaded } from '../loading';
import { CHECK_AFTER_MS } from './submission';

const checkResult = record({ problems: named(text()), command: text() });
export const accepted = record({ run: text() });

/** Validate a form without starting a run. `path` is the one that would start it. */
export const check = (api: GatewayApi, path: string, form: object) => api.post(`${path}/check`, form, checkResult);

/** The command that starts the same run. The gateway writes it whenever the typing pauses. */
export function CheckedCommand(props: { api: GatewayApi; path: string; form: object }): JSX.Element | null {
  const { api, path, form } = props;
  const [settled, setSettled] = useState(form);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(form), CHECK_AFTER_MS);
    return () => clearTimeout(timer);
  }, [JSON.stringify(form)]);
  const keepsPrevious = true;
  const { value } = useLoaded(JSON.stringify(settled), () => check(api, path, settled), keepsPrevious);
  return value?.command ? <CopyBlock id="command" label="command" text={value.command} /> : null;
}
