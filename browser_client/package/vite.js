/** The plugin for websites that are built with Vite. */

/** How client.js names a file of the engines. Vite copies every file that is named in this way. */
const ENGINE_FILE = /new URL\([`'"]\.\/(ort[\w.-]+)[`'"],\s*import\.meta\.url\)/g;
const CLIENT_SCRIPT = /\/fedbus-client\/client\.js($|\?)/;

export default function fedbus({ engines } = {}) {
  if (engines !== undefined && !/^https?:\/\//.test(engines)) {
    throw new Error('fedbus-client: `engines` must be the address of a gateway, such as https://school.example');
  }
  return {
    name: 'fedbus-client',
    enforce: 'pre',
    // The development server would otherwise lose the package's worker.
    config: () => ({ optimizeDeps: { exclude: ['fedbus-client'] } }),
    transform(code, id) {
      if (engines === undefined || !CLIENT_SCRIPT.test(id)) return null;
      const folder = engines.replace(/\/*$/, '/');
      const atGateway = (_, file) => `new URL(${JSON.stringify(folder + file)})`;
      return { code: code.replace(ENGINE_FILE, atGateway), map: null };
    },
  };
}
