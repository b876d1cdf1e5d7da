/** Reads a model's folder from an address, a ZIP file or files, and writes it as a ZIP file. */
import { unzipSync, zipSync } from 'fflate';
import { openObjectCache } from '../../objects/cache';
import { ObjectError, ObjectStore, sha256Hex } from '../../objects/store';
import { CheckError, named, optional, parseJson, record, text } from '../../schemas/checks';
import { ORT_TRAINING } from '../../schemas/generated/constants';
import type { Manifest } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import { offered, parseManifest } from '../../training/manifest';
import type { Progress } from '../api';
import type { Source } from './messages';
import { InputError } from './problems';

const MANIFEST = 'manifest.json';
/** The role of the file with the initial values of the trained parameters. */
export const TRAINABLE = 'trainable';
/** 2 GiB. Browsers allocate no larger array, and a ZIP file is read as a whole. */
const MAX_FILE_BYTES = 2 ** 31 - 1;
/** Milliseconds until a server must have begun to answer. */
const ANSWER_MS = 30_000;
/** A path must stay inside the folder. */
const Paths = record({ files: named(optional(record({ path: text(/^(?![/\\])(?!.*(\.\.[/\\]|:)).+$/) }))) });

type Bytes = Uint8Array<ArrayBuffer>;
/** Return the file with a path relative to the manifest, or null if there is none. */
type Read = (path: string) => Blob | null;

export class ModelFiles {
  readonly manifest: Manifest;
  /** The path of each file by its digest. */
  readonly #paths = new Map<string, string>();
  readonly #loaded = new Map<string, number>();
  #store!: ObjectStore;
  /** Called when more bytes of a file have arrived. */
  onLoaded: (loaded: ReadonlyMap<string, number>) => void = () => undefined;

  /** `where` names the folder in errors. */
  private constructor(
    private readonly json: string,
    private readonly where: string,
  ) {
    try {
      this.manifest = parseManifest(json);
      for (const [role, file] of Object.entries(parseJson(json, Paths, 'manifest').files)) {
        if (file !== null) this.#paths.set(this.manifest.files[role]!.sha256, file.path);
      }
    } catch (error) {
      if (!(error instanceof CheckError)) throw error;
      throw new InputError('model_invalid', `${where}${MANIFEST} is not the manifest of a model (${error.message})`);
    }
  }

  /** Read the manifest. `onProgress` receives the bytes of a ZIP file that has to be downloaded first. */
  static async open(
    source: Source,
    cacheBytes: number | undefined,
    onProgress: (bytes: Progress) => void,
  ): Promise<ModelFiles> {
    if (typeof source !== 'string') {
      const [name, file] = source[0]!;
      return ModelFiles.#ofFiles(
        source.length === 1 && !name.endsWith(MANIFEST)
          ? await unzip(file)
          : source.map(([path, blob]) => [path, () => blob]),
      );
    }
    const url = new URL(source);
    if (/\.zip$/i.test(url.pathname) || !url.protocol.startsWith('http')) {
      return ModelFiles.#ofFiles(await unzip(await download(url.href, onProgress)));
    }
    const folder = url.origin + url.pathname.replace(/\/manifest\.json$/, '').replace(/\/*$/, '/');
    const files = new ModelFiles(await (await download(folder + MANIFEST + url.search)).text(), folder);
    // With the digest in the address, no cache on the way answers with the file of an earlier build.
    const urlOf = ({ sha256 }: Ref): string =>
      `${folder}${files.#paths.get(sha256)!.split('/').map(encodeURIComponent).join('/')}${url.search ? `${url.search}&` : '?'}v=${sha256.slice(0, 12)}`;
    files.#store = new ObjectStore(urlOf, await openObjectCache(folder, cacheBytes), files.#count);
    return files;
  }

  /** Open the outermost folder with a manifest. Archives and file choosers often add a folder around it. */
  static async #ofFiles(all: readonly (readonly [string, () => Blob])[]): Promise<ModelFiles> {
    const byPath = new Map(all.map(([path, read]) => [path.replaceAll('\\', '/'), read]));
    const depth = (path: string): number => path.split('/').length;
    const found = [...byPath.keys()].filter((path) => path.split('/').at(-1) === MANIFEST);
    const [first, second] = found.sort((a, b) => depth(a) - depth(b));
    if (first === undefined) throw new InputError('model_invalid', `there is no ${MANIFEST} among the files`);
    if (second !== undefined && depth(first) === depth(second)) {
      throw new InputError('model_invalid', `the files contain several models: ${first}, ${second}`);
    }
    const folder = first.slice(0, -MANIFEST.length);
    const read: Read = (path) => byPath.get(folder + path)?.() ?? null;
    const files = new ModelFiles(await read(MANIFEST)!.text(), folder);
    const answer = async (path: unknown): Promise<Response> => {
      const file = read(path as string);
      return new Response(file, { status: file === null ? 404 : 200 });
    };
    // Reading a file again does not help, so the store does not wait between its attempts.
    files.#store = new ObjectStore(
      ({ sha256 }) => files.#paths.get(sha256)!,
      null,
      files.#count,
      answer,
      async () => undefined,
    );
    return files;
  }

  /** Return the verified bytes of a file. */
  async get(ref: Ref): Promise<Bytes> {
    const path = this.where + this.#paths.get(ref.sha256)!;
    if (ref.size > MAX_FILE_BYTES) throw new InputError('model_too_large', `${path} is larger than 2 GiB`);
    try {
      const bytes = await this.#store.get(ref);
      this.#count(ref, ref.size);
      return bytes;
    } catch (error) {
      if (!(error instanceof ObjectError)) throw error;
      if (error.code === 'object_missing') throw new InputError(error.code, `${path} is missing`);
      if (error.code === 'object_unreachable' && this.where.startsWith('http'))
        throw new InputError(error.code, `${path} did not load`);
      throw new InputError('object_corrupt', `${path} is not the file that ${MANIFEST} describes`);
    }
  }

  need(purpose: string, refs: Iterable<Ref>): void {
    this.#store.need(purpose, refs);
  }

  /** Return a ZIP file of the model with other parameters. `classes` replace the first ones of the manifest. */
  async zip(parameters: Float32Array<ArrayBuffer>, classes: readonly string[]): Promise<Blob> {
    const { manifest } = this;
    const written = JSON.parse(this.json, keepNumber) as WrittenManifest;
    // The files of `ort-training` contain the old parameters, and repeat the frozen ones.
    const { [ORT_TRAINING]: dropped = [], ...engines } = offered(manifest);
    const needed = Object.values(engines).flat();
    const roles = Object.keys(manifest.files).filter(
      (role) =>
        manifest.files[role] && (needed.includes(role) || !(dropped.includes(role) || OF_ORT_TRAINING.test(role))),
    );
    const trainable = new Uint8Array(parameters.buffer);
    const contents: Record<string, Uint8Array> = {};
    for (const role of roles) {
      contents[written.files[role]!.path] = role === TRAINABLE ? trainable : await this.get(manifest.files[role]!);
    }
    written.files = Object.fromEntries(roles.map((role) => [role, written.files[role]!]));
    written.files[TRAINABLE]!.sha256 = await sha256Hex(trainable);
    // Class names must differ from each other.
    const unused = manifest.model.classes
      .slice(classes.length)
      .map((name) => (classes.includes(name) ? `${name} (unused)` : name));
    written.model.classes = [...classes, ...unused];
    const base = { ...written.base, used_classes: unused.length > 0 ? classes.length : undefined };
    contents[MANIFEST] = new TextEncoder().encode(JSON.stringify({ ...written, engines, prefix: null, base }, null, 2));
    // Weights hardly compress.
    return new Blob([zipSync(contents, { level: 0 }) as Bytes], { type: 'application/zip' });
  }

  readonly #count = ({ sha256 }: Ref, loaded: number): void => this.onLoaded(this.#loaded.set(sha256, loaded));
}

/** The roles that a model with frozen layers also has for `ort-training`, although no engine opens them. */
const OF_ORT_TRAINING = /^(training_model|eval_model|checkpoint)$/;

/** The parts of a manifest's JSON that an export changes. */
interface WrittenManifest {
  files: Record<string, { path: string; sha256: string }>;
  model: { classes: readonly string[] };
  base: object;
}

/** Keep a number as it was written, if the browser can. Python tells 1.0 from 1 in the settings of a model. */
function keepNumber(_: string, value: unknown, context?: { source?: string }): unknown {
  const { rawJSON } = JSON as { rawJSON?: (source: string) => unknown };
  return typeof value === 'number' && rawJSON && context?.source ? rawJSON(context.source) : value;
}

async function download(url: string, onProgress: (bytes: Progress) => void = () => undefined): Promise<Blob> {
  const unanswered = new AbortController();
  const timer = setTimeout(() => unanswered.abort(), ANSWER_MS);
  const fail = (): never => {
    throw new InputError('object_unreachable', `${url} did not load`);
  };
  const response = await fetch(url, { cache: 'no-cache', signal: unanswered.signal })
    .catch(fail)
    .finally(() => clearTimeout(timer));
  if (!response.ok) throw new InputError('object_missing', `${url} is missing (status ${response.status})`);
  const size = Number(response.headers.get('content-length'));
  const parts: Bytes[] = [];
  const reader = response.body?.getReader();
  for (let loaded = 0, part; (part = await reader?.read().catch(fail)) && !part.done; parts.push(part.value)) {
    loaded += part.value.length;
    if (Math.max(size, loaded) > MAX_FILE_BYTES) throw new InputError('model_too_large', `${url} is larger than 2 GiB`);
    onProgress({ loaded, total: Math.max(size, loaded) });
  }
  return new Blob(parts);
}

/** Return the paths in a ZIP file, each with a function that unpacks its file. */
async function unzip(zip: Blob): Promise<(readonly [string, () => Blob])[]> {
  if (zip.size > MAX_FILE_BYTES)
    throw new InputError('model_too_large', 'the ZIP file is larger than 2 GiB', 'Load its folder.');
  const bytes = new Uint8Array(await zip.arrayBuffer());
  const unpack = (filter: (file: { name: string; originalSize: number }) => boolean): Record<string, Uint8Array> => {
    try {
      return unzipSync(bytes, { filter });
    } catch {
      throw new InputError('model_invalid', 'the file is not a ZIP file, or is damaged');
    }
  };
  const paths: string[] = [];
  unpack(({ name, originalSize }) => {
    if (originalSize <= MAX_FILE_BYTES) paths.push(name);
    return false;
  });
  return paths.map((path) => [path, () => new Blob([unpack(({ name }) => name === path)[path] as Bytes])]);
}
