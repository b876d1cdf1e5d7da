/** Shows `<fedbus-client>` in the dashboard. */
import { h, type JSX } from 'preact';
import { CHUNK_MS, within } from '../../objects/stalls';
import { useDroppedFiles, useModel } from '../context';
import { useLoaded } from '../loading';
import { Problem } from '../parts/elements';

/**
 * Load the element's script, and show it for the run of `token`. The form that asks a visitor for consent names `owner`
 * as the website's owner, and links to the privacy policy at the URL `policy`.
 */
export function ClientElement(attributes: { token: string; owner?: string; policy?: string }): JSX.Element {
  const { api } = useModel();
  // The script is not bundled with the dashboard, because it looks for its workers and engines beside its own URL.
  const { problem } = useLoaded('element', () =>
    within(CHUNK_MS, import(/* @vite-ignore */ new URL('client-element.js', document.baseURI).href)),
  );
  // Without a handler, the dashboard would try to open a dropped photo as a recording.
  useDroppedFiles(() => undefined, null);
  if (problem !== '') return <Problem>This view failed to load: {problem}. Reload the dashboard.</Problem>;
  return h('fedbus-client', { gateway: api!.base, ...attributes });
}
