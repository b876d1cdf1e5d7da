/** Show `<fedbus-client>` in the dashboard, as any page would. */
import { h, type JSX } from 'preact';
import { useDroppedFiles, useLoaded, useModel } from '../context';
import { Problem } from '../parts/elements';

export function ClientElement(attributes: { token: string; owner?: string; policy?: string }): JSX.Element {
  const { api } = useModel();
  // The element's workers and engines are beside its own bundle.
  const { problem } = useLoaded(
    'element',
    () => import(/* @vite-ignore */ new URL('client-element.js', document.baseURI).href),
  );
  // A dropped photo is no recording.
  useDroppedFiles(() => undefined, null);
  if (problem !== '') return <Problem>This view failed to load: {problem}. Reload the dashboard.</Problem>;
  return h('fedbus-client', { gateway: api!.base, ...attributes });
}
