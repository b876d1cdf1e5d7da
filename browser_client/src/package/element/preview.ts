/**
 * Finds out what `<fedbus-client>` shows before anybody uses it, with three small requests: whether its run learns from
 * the website's visitors, which input the model takes, and how large the download is.
 *
 * An outage throws, so that the caller can try again. Any other failure gives null, and is left to the full `Client`
 * to explain, whose code is too large to load on every page view.
 */
import { authorizedFetch } from '../../objects/requests';
import { receive } from '../../objects/stalls';
import { isWebKit } from '../../training/webkit';
import type { About } from '../api';
import { FedbusError } from '../errors';
import { onlyOf } from '../only_run';
import type { RunLine } from '../run_line';
import { storedLedgers } from '../visitor/stored_ledgers';

const SILENCE_MS = 15_000;

/** The response to `GET /runs/RUN/preview`. */
interface RunPreview {
  readonly input: About['input'];
  /** The size of the download for a device without a GPU, and for one with a GPU that an engine can use. */
  readonly bytes: number;
  readonly gpu_bytes: number;
}

/** A run with visitors. `input` and `bytes` are missing if their request has failed. */
export interface Preview {
  /** The base of the gateway's paths. */
  readonly gateway: string;
  readonly input: About['input'] | undefined;
  readonly bytes: number | undefined;
  readonly hasClassSums: boolean;
  /** The key under which the browser stores answers for the run. */
  readonly ledgerKey: string;
  /** True if this browser has stored answers for the run. */
  readonly hasAnswers: boolean;
}

/** Return the JSON at an address, or null if the server refuses. Throws FedbusError if it does not answer. */
async function read<T>(url: string, token = ''): Promise<T | null> {
  const request = (signal: AbortSignal): Promise<Response> => authorizedFetch(token)(url, { signal });
  const response = await receive(request, { silenceMs: SILENCE_MS }).catch(() => null);
  if (response === null || response.status >= 500) throw await silenceOf(url);
  return response.ok ? response.json().catch(() => null) : null;
}

/** Return the error for a gateway that does not answer. The browser may be denying access to the local network. */
async function silenceOf(url: string): Promise<FedbusError> {
  const name = 'local-network-access' as PermissionName;
  const permission = await navigator.permissions?.query({ name }).catch(() => null);
  // A page without HTTPS never has the permission, and its visitors cannot give it.
  const isDenied = isSecureContext && permission?.state === 'denied';
  return new FedbusError(isDenied ? 'local_network' : 'unreachable', `no gateway answers at ${url}`);
}

/** Return whether a gateway accepts this page. Throws FedbusError if it does not answer. */
export async function isAccepted(gateway: string): Promise<boolean> {
  const info = await read<{ origin_allowed?: boolean }>(`${gateway}client.json`);
  return info?.origin_allowed === true;
}

/** Return the runs that the token opens, or null if the gateway refuses. Throws FedbusError if it does not answer. */
export async function runsOf(gateway: string, token?: string): Promise<RunLine[] | null> {
  // Check the address without the token first, so that a wrong server never receives it.
  return (await isAccepted(gateway)) ? read<RunLine[]>(`${gateway}runs`, token) : null;
}

/** Return null unless the token opens a run with visitors. Throws FedbusError if the gateway does not answer. */
export async function previewOf(gateway: string, token?: string, device?: string): Promise<Preview | null> {
  const lines = await runsOf(gateway, token);
  // The token must lead to a single run, or to a single unfinished one.
  const line = onlyOf(lines ?? []);
  if (!line?.has_visitors) return null;
  const [preview, ledgers, usesGpu] = await Promise.all([
    read<RunPreview>(`${gateway}runs/${line.run}/preview`, token).catch(() => null),
    storedLedgers(),
    device !== 'wasm' && !isWebKit() && hasGpu().catch(() => false),
  ]);
  const ledgerKey = gateway + line.run;
  const ledger = ledgers.get(ledgerKey);
  // A ledger with another start time belongs to an earlier run of the same name.
  const hasAnswers = ledger?.runStart === line.started_at && !!ledger.entries?.length;
  const bytes = usesGpu ? preview?.gpu_bytes : preview?.bytes;
  return { gateway, input: preview?.input, bytes, hasClassSums: line.has_class_sums === true, ledgerKey, hasAnswers };
}

async function hasGpu(): Promise<boolean> {
  const adapter = await navigator.gpu.requestAdapter({ powerPreference: 'low-power' });
  return adapter !== null && !adapter.info.isFallbackAdapter;
}
