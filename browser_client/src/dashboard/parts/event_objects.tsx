/**
 * Lists the stored objects that an event refers to, such as a model or an update, and shows their content on request.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { shortDigest } from '../../runs/settings_table';
import type { Ref } from '../../schemas/generated/protocol';
import { messageOf } from '../../training/engine';
import { useModel } from '../context';
import { byteSize } from '../format';
import type { Kind } from '../gateway_state';
import type { OpenRun } from '../model';

/** How much of an object is shown, because a model can have hundreds of megabytes. */
const SHOWN_CHARACTERS = 100_000;
const SHOWN_BYTES = 256;

/** The kind of an object by the field that names it, as in docs/operate/tokens.md. All others are for administrators. */
const KINDS_OF_FIELDS: Readonly<Record<string, Kind>> = {
  dataset: 'outline',
  artifacts: 'outline',
  spec: 'outline',
  details: 'scores',
  'fit.result': 'scores',
  base_model: 'models',
  model: 'models',
  shard: 'examples',
};

interface NamedRef extends Ref {
  readonly path: string;
}

/** Return all object references inside an event's data, with the dotted name of their field. */
function refsIn(value: unknown, path = ''): readonly NamedRef[] {
  if (typeof value !== 'object' || value === null) return [];
  const { sha256, size: bytes } = value as { sha256?: unknown; size?: unknown };
  if (typeof sha256 === 'string' && typeof bytes === 'number') return [{ path, sha256, size: bytes }];
  return Object.entries(value).flatMap(([name, inner]) => refsIn(inner, path === '' ? name : `${path}.${name}`));
}

/** List the objects in an event's `data`. One at a time shows its content, or the error of loading it. */
export function Objects({ run, data }: { run: OpenRun; data: unknown }): JSX.Element | null {
  const dashboard = useModel();
  const refs = refsIn(data);
  const [shown, setShown] = useState<{ readonly sha256: string; readonly text: string } | null>(null);
  if (refs.length === 0) return null;
  const mayOpen = ({ path }: NamedRef): boolean => {
    if (run.feed === null) return true;
    // No token gets a dataset that refers to test examples.
    const isSecret = path === 'dataset' && run.playback.view.has.held_out;
    return !isSecret && dashboard.may(KINDS_OF_FIELDS[path] ?? 'administration');
  };
  const open = async (ref: NamedRef): Promise<void> => {
    const text = await run.object(ref).then(objectText, messageOf);
    setShown({ sha256: ref.sha256, text });
  };
  return (
    <>
      <h3>Objects</h3>
      <ul class="objects">
        {refs.map((ref) => (
          <li key={ref.path}>
            <b>{ref.path}</b> {byteSize(ref.size)} <code title={ref.sha256}>{shortDigest(ref.sha256)}</code>{' '}
            {mayOpen(ref) && (
              <button type="button" class="mini" onClick={() => void open(ref)}>
                Show content
              </button>
            )}
            {shown?.sha256 === ref.sha256 && <pre tabIndex={0}>{shown.text}</pre>}
          </li>
        ))}
      </ul>
    </>
  );
}

/** Format an object: JSON as text, anything else as its first bytes in hexadecimal. */
function objectText(bytes: Uint8Array | null): string {
  if (bytes === null) return 'The recording does not contain this object.';
  try {
    const json = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
    const indented = JSON.stringify(JSON.parse(json), null, 1);
    return indented.slice(0, SHOWN_CHARACTERS);
  } catch {
    const hex = [...bytes.subarray(0, SHOWN_BYTES)].map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    return bytes.length > SHOWN_BYTES ? `${hex} … ${byteSize(bytes.length)} in total` : hex;
  }
}
