/**
 * Gives the worker the files of a model's folder, whether that is at an address, in a run, in a ZIP file or in chosen
 * files. The folder's manifest lists each file with its digest, and an `ObjectStore` verifies what is read.
 */
import { openObjectCache } from '../../objects/cache';
import { authorizedFetch, sleep } from '../../objects/requests';
import { ObjectError, ObjectStore } from '../../objects/store';
import { CheckError, named, optional, parseJson, record, text } from '../../schemas/checks';
import type { Manifest } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import { parseManifest } from '../../training/manifest';
import type { Progress } from '../api';
import { download, fetchWhole, MAX_FILE_BYTES } from './downloads';
import type { RunSource, Source } from './messages';
import { InputError } from './problems';
import { type Entries, unzip } from './unzip';

export const MANIFEST = 'manifest.json';
/** The role, or key in the manifest's `files`, of the file with the initial values of the trained parameters. */
export const TRAINABLE = 'trainable';
/** Checks the paths in a manifest. To stay inside the folder, none may begin with a slash or contain `../` or `:`. */
const Paths = record({ files: named(optional(record({ path: text(/^(?![/\\])(?!.*(\.\.[/\\]|:)).+$/) }))) });

/** Shorten the usual pause before a retry to an eighth, or 2 seconds in all, because a person is waiting. */
export const waitBriefly = (ms: number): Promise<void> => sleep(ms / 8);

export class ModelFiles {
  readonly manifest: Manifest;
  /** The path of each file by its digest. */
  readonly #paths = new Map<string, string>();
  /** The bytes of each file that have arrived, by its digest. */
  readonly #loaded = new Map<string, number>();
  /** The static methods set this right after the constructor. */
  #store!: ObjectStore;
  /** True for a folder on a web server. It only decides which hint the error for a damaged file has. */
  #isRemote = false;
  /** Called whenever `#loaded` changes. It reports progress only during `reporting`. */
  #onLoaded = (): void => undefined;

  /** `json` is the text of the manifest. `where` names the folder in errors. */
  private constructor(
    readonly json: string,
    private readonly where: string,
  ) {
    try {
      this.manifest = parseManifest(json);
      // The parsed manifest has no paths, so they are read from its text separately.
      for (const [role, file] of Object.entries(parseJson(json, Paths, 'manifest').files)) {
        if (file !== null) this.#paths.set(this.manifest.files[role]!.sha256, file.path);
      }
      if (this.manifest.files[TRAINABLE]?.size !== 4 * this.manifest.trainable_count) {
        throw new CheckError('it has no trained parameters');
      }
    } catch (error) {
      if (!(error instanceof CheckError)) throw error;
      throw new InputError('model_invalid', `${where}${MANIFEST} is not the manifest of a model (${error.message})`);
    }
  }

  /**
   * Read the manifest. `source` is a URL, a run, or a list of chosen files as pairs of path and content. `onProgress`
   * follows the download of a ZIP file, which has to arrive as a whole first.
   */
  static async open(
    source: Source,
    cacheBytes: number | undefined,
    onProgress: (bytes: Progress) => void,
  ): Promise<ModelFiles> {
    if (typeof source !== 'string') {
      if ('run' in source) return ModelFiles.ofRun(source, cacheBytes);
      const [name, file] = source[0]!;
      const isZip = source.length === 1 && !name.endsWith(MANIFEST);
      if (isZip) return ModelFiles.#ofFiles(await unzip(file));
      return ModelFiles.#ofFiles(source.map(([path, blob]) => [path, () => blob]));
    }
    const url = new URL(source);
    // A URL such as `blob:` or `data:` cannot be a folder, so it must be a ZIP file too.
    if (/\.zip$/i.test(url.pathname) || !url.protocol.startsWith('http')) {
      const zip = await download(url.href, onProgress);
      return ModelFiles.#ofFiles(await unzip(zip));
    }
    return ModelFiles.#ofFolder(url, cacheBytes);
  }

  /** Open a folder on a web server. `url` is that of the folder or of its manifest. */
  static async #ofFolder(url: URL, cacheBytes: number | undefined): Promise<ModelFiles> {
    const folder = url.origin + url.pathname.replace(/\/manifest\.json$/, '').replace(/\/*$/, '/');
    const manifestFile = await download(folder + MANIFEST + url.search);
    const files = new ModelFiles(await manifestFile.text(), folder);
    const query = url.search ? `${url.search}&` : '?';
    // The store passes only an address to its fetch function, so `urlOf` notes the expected size for it.
    const sizes = new Map<unknown, number>();
    const urlOf = ({ sha256, size }: Ref): string => {
      const path = files.#paths.get(sha256)!.split('/').map(encodeURIComponent).join('/');
      // With the digest in the address, no cache on the way answers with the file of an earlier build.
      const address = `${folder}${path}${query}v=${sha256.slice(0, 12)}`;
      sizes.set(address, size);
      return address;
    };
    const get: typeof fetch = (address, init) => fetchWhole(address as string, init, sizes.get(address)!);
    files.#store = new ObjectStore(urlOf, await openObjectCache(folder, cacheBytes), files.#count, get, waitBriefly);
    files.#isRemote = true;
    return files;
  }

  /** Open the model of a run. Its files are in the same cache as those of a client, so they are downloaded once. */
  static async ofRun({ url, token, artifacts }: RunSource, cacheBytes: number | undefined): Promise<ModelFiles> {
    const folder = `${url}objects/`;
    // The store is needed first, to fetch the manifest (`artifacts`). Progress counts only once `files` exists.
    let files: ModelFiles | undefined;
    const count = (ref: Ref, loaded: number): void => files && files.#count(ref, loaded);
    const store = new ObjectStore(folder, await openObjectCache(folder, cacheBytes), count, authorizedFetch(token));
    // Errors put a file's name after the second argument, as in "the run's manifest.json".
    files = new ModelFiles(new TextDecoder().decode(await store.get(artifacts)), "the run's ");
    files.#store = store;
    return files;
  }

  /** Open the outermost folder with a manifest. Archives and file choosers often add a folder around it. */
  static async #ofFiles(all: Entries): Promise<ModelFiles> {
    const byPath = new Map(all.map(([path, read]) => [path.replaceAll('\\', '/'), read]));
    const depth = (path: string): number => path.split('/').length;
    const found = [...byPath.keys()].filter((path) => path.split('/').at(-1) === MANIFEST);
    const [first, second] = found.sort((a, b) => depth(a) - depth(b));
    if (first === undefined) throw new InputError('model_invalid', `there is no ${MANIFEST} among the files`);
    if (second !== undefined && depth(first) === depth(second)) {
      throw new InputError('model_invalid', `the files contain several models: ${first}, ${second}`);
    }
    const folder = first.slice(0, -MANIFEST.length);
    const read = (path: string): Blob | null => byPath.get(folder + path)?.() ?? null;
    const files = new ModelFiles(await read(MANIFEST)!.text(), folder);
    // Imitate a server, so that the store verifies local files as it does downloads.
    const fetchFile = async (path: unknown): Promise<Response> => {
      const file = read(path as string);
      return new Response(file, { status: file === null ? 404 : 200 });
    };
    // Reading a file again does not help. This replaces the store's pause before a retry, and throws instead.
    const giveUp = (): never => {
      throw new ObjectError('object_corrupt', 'the file is incomplete');
    };
    files.#store = new ObjectStore(({ sha256 }) => files.#paths.get(sha256)!, null, files.#count, fetchFile, giveUp);
    return files;
  }

  /**
   * Return the verified bytes of a file. Throws InputError. For a run's current weights, `modelOf` names the run, so
   * that the cache can evict them when the next ones arrive. They have no path, and errors call them "model".
   */
  async get(ref: Ref, modelOf?: string): Promise<Uint8Array<ArrayBuffer>> {
    const path = this.where + (this.#paths.get(ref.sha256) ?? 'model');
    if (ref.size > MAX_FILE_BYTES) throw new InputError('model_too_large', `${path} is larger than 2 GiB`);
    try {
      const bytes = await this.#store.get(ref, modelOf);
      this.#count(ref, ref.size);
      return bytes;
    } catch (error) {
      if (!(error instanceof ObjectError)) throw error;
      if (error.code === 'object_missing') throw new InputError(error.code, `${path} is missing`);
      if (error.code === 'object_unreachable') throw new InputError(error.code, `${path} did not load`);
      const hint = this.#isRemote ? undefined : "Copy or pack the model's whole folder again.";
      throw new InputError(error.code, `${path} is not the file that ${MANIFEST} describes`, hint);
    }
  }

  /** Keep these files in the browser's cache, until the next call with the same label `purpose`. */
  need(purpose: string, refs: Iterable<Ref>): void {
    this.#store.need(purpose, refs);
  }

  /** Report the bytes of these files that have arrived while `work` runs. The last report is of all of them. */
  async reporting<T>(refs: readonly Ref[], onProgress: (bytes: Progress) => void, work: () => Promise<T>): Promise<T> {
    const total = refs.reduce((sum, { size }) => sum + size, 0);
    let reported = -1;
    const report = (loaded: number): void => {
      // Progress must not go backwards, although a download can start from zero again after a lost connection.
      if (loaded <= reported) return;
      reported = loaded;
      onProgress({ loaded, total });
    };
    this.#onLoaded = () => {
      const loaded = refs.reduce((sum, { sha256 }) => sum + (this.#loaded.get(sha256) ?? 0), 0);
      report(loaded);
    };
    report(0);
    const result = await work().finally(() => {
      this.#onLoaded = () => undefined;
    });
    report(total);
    return result;
  }

  /** Record how many bytes of a file have arrived. */
  readonly #count = ({ sha256 }: Ref, loaded: number): void => {
    this.#loaded.set(sha256, loaded);
    this.#onLoaded();
  };
}
