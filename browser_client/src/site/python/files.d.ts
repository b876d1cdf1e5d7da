/** Describes Python's files in the page's folder. `plugins/python-files.ts` writes it. */
declare module 'virtual:python-files' {
  const files: {
    /** Relative to the page, with a slash at the end. */
    readonly folder: string;
    /** The unpacked size of the files that are read with `fetch`. */
    readonly fetchedBytes: number;
    /** About the size of all files, as the gateway sends them. */
    readonly sentBytes: number;
  };
  export default files;
}
