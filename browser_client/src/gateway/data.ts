/** Messages about uploaded data, and the requests that carry its files. */
import {
  type Check,
  type Checked,
  flag,
  integer,
  list,
  literal,
  named,
  optional,
  record,
  text,
} from '../schemas/checks';
import { DataProblem } from '../schemas/generated/uploads';

/** Options to read the data, by name. Lists are names of columns. */
export type OptionValue = string | number | boolean | readonly string[];
export type Options = Readonly<Record<string, OptionValue>>;
const optionValue: Check<OptionValue> = (value, where) => {
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') return value;
  return list(text())(value, where);
};

/** The state of an upload and of its preparation. */
export const dataState = record({
  id: text(/^[0-9a-f]{16}$/),
  name: text(),
  files: integer(0),
  size: integer(0),
  expires: text(),
  options: named(optionValue),
  phase: literal('uploading', 'waiting', 'preparing', 'over'),
  /** Number of preparations that run before this one. */
  ahead: integer(0),
  /** What the gateway is doing, with the number of finished items out of `total`. */
  stage: text(),
  done: integer(0),
  total: optional(integer(0)),
  is_prepared: flag,
  problem: optional(DataProblem),
  /** The model that was built for the data. */
  model: optional(record({ name: text(), reason: text(), parameters: integer(0) })),
});
export type DataState = Checked<typeof dataState>;

/** The stored data, the limits, and the reason if the gateway cannot store files. */
export const dataList = record({
  problem: text(),
  max_files: integer(0),
  max_bytes: integer(0),
  entries: list(dataState),
});
export type DataList = Checked<typeof dataList>;

/** A file to upload, with its path below the chosen folder. */
export interface SourceFile {
  readonly path: string;
  readonly file: Blob;
}

/** Maximum bytes of a request. By default, nginx refuses more than 1,048,576. */
const MAX_REQUEST = 1_000_000;

/**
 * Divide files into the bodies of upload requests. Each contains as many parts of files as fit. Before each part is a
 * line of JSON that describes it.
 */
export function* uploadBodies(files: readonly SourceFile[]): Generator<Blob> {
  const encoder = new TextEncoder();
  let parts: BlobPart[] = [];
  let size = 0;
  for (const { path, file } of files) {
    let offset = 0;
    do {
      const describe = (length: number): Uint8Array<ArrayBuffer> =>
        encoder.encode(`${JSON.stringify({ path, offset, size: length })}\n`);
      // No description of this part is longer, because its size has at most as many digits.
      const header = describe(file.size).length;
      if (size > 0 && size + header >= MAX_REQUEST) {
        yield new Blob(parts);
        [parts, size] = [[], 0];
      }
      const length = Math.min(file.size - offset, MAX_REQUEST - size - header);
      parts.push(describe(length), file.slice(offset, offset + length));
      size += header + length;
      offset += length;
    } while (offset < file.size);
  }
  if (size > 0) yield new Blob(parts);
}
