/**
 * Shows `<fedbus-client>` in the dashboard. That is the custom element through which the visitors of any website try a
 * run's model and teach it.
 */
import { h, type JSX } from 'preact';
import { useDroppedFiles, useModel } from '../context';
import { useLoaded } from '../loading';
import { Problem } from '../parts/elements';

export function ClientElement(attributes: { token: string; owner?: string; policy?: string }): JSX.Element {
  const { api } = useModel();
  // The element's workers and engines are beside its own bundle.
  const { problem } = useLoaded(
    'element',
    () => import(/* @vite-ignore */ new URL('client-element.js', document.baseURI).href),
  );
  // Without a handler, the dashboard would try to open a dropped photo as a recording.
  useDroppedFiles(() => undefined, null);
  if (problem !== '') return <Problem>This view failed to load: {problem}. Reload the dashboard.</Problem>;
  return h('fedbus-client', { gateway: api!.base, ...attributes });
}
