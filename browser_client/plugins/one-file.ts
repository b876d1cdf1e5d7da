/**
 * Inlines script and style into the HTML, so that the file works without a server. A Content-Security-Policy blocks all
 * requests but those for images beside it. Users pass such a file on by itself, so it ends with the licence notices of its libraries.
 */
import { createHash } from 'node:crypto';
import type { Plugin } from 'vite';
import { type Libraries, notices } from './licences.ts';

const digest = (text: string): string => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;

/** Return an HTML comment that nothing in the text can end early. */
const comment = (text: string): string => `<!--\n${text.replace(/--!?>/g, '-- >')}-->`;

/** `needsWasm` lets the script compile WebAssembly from bytes that the page contains. */
export function oneFilePlugin(needsWasm: boolean, libraries: Libraries): Plugin {
  return {
    name: 'fedbus:one-file',
    enforce: 'post',
    generateBundle: {
      order: 'post',
      handler(_, bundle) {
        const files = Object.values(bundle);
        const page = files.find(({ fileName }) => fileName.endsWith('.html'));
        const scripts = files.filter((file) => file.type === 'chunk');
        const styles = files.filter((file) => file.fileName.endsWith('.css'));
        if (page?.type !== 'asset' || scripts.length !== 1) {
          throw new Error(`expected one page with one script, not ${files.map(({ fileName }) => fileName).join(', ')}`);
        }
        // A script element ends at the first closing tag, even inside a string.
        const script = scripts[0]!.code.replaceAll('</script', '<\\/script');
        const style = styles.map((file) => (file.type === 'asset' ? String(file.source) : '')).join('\n');
        const allowed = digest(script) + (needsWasm ? " 'wasm-unsafe-eval'" : '');
        // A report's photos are files beside it.
        const images = "img-src data: 'self' file:";
        const policy = `default-src 'none'; ${images}; style-src ${digest(style)}; script-src ${allowed}; base-uri 'none'`;
        page.source = String(page.source)
          .replace(/\s*<link rel="stylesheet"[^>]*>/g, '')
          .replace(/\s*<script type="module"[^>]*><\/script>/, '')
          .replace(
            '</title>',
            () =>
              `</title>\n    <meta http-equiv="Content-Security-Policy" content="${policy}" />\n    <style>${style}</style>`,
          )
          .replace('</body>', () => `  <script type="module">${script}</script>\n  </body>`);
        page.source += `${comment(notices(libraries))}\n`;
        for (const file of files) {
          if (file !== page) delete bundle[file.fileName];
        }
      },
    },
  };
}
