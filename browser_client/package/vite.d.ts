export interface Options {
  /** The address of a gateway. Pages load the engines from there, and the build leaves them out. */
  engines?: string;
}

/** Return the plugin for sites that are built with Vite. */
export default function fedbus(options?: Options): { name: string };
