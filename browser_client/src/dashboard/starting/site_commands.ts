/**
 * Writes the shell commands with which a coordinator starts a run at sites, such as hospitals. at_sites.tsx shows them.
 */

/** The options of `fedbus run start` for what the sites have. All of these models come from sums. */
const MODELS = {
  table: '--model additive',
  texts: '--model sentence-transformers/all-MiniLM-L6-v2 --strategy class-sums',
  photos: '--model timm/mobilenetv3_small_100.lamb_in1k --strategy class-sums',
};
type SiteData = keyof typeof MODELS;

/** Return a text as one word of a POSIX shell. */
const quoted = (text: string): string => (/^[\w.,:/-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

export function inviteCommand(gateway: string, sites: readonly string[]): string {
  return `FEDBUS_GATEWAY_URL=${quoted(gateway.replace(/\/$/, ''))} fedbus site invite ${sites.map(quoted).join(' ')}`;
}

/** Return the commands that agree on a schema and start the run. Without `sites`, all invited ones take part. */
export function startCommands(sites: readonly string[], data: SiteData, column: string): string {
  const names = quoted(sites.join(',') || 'all');
  const schema = ['fedbus site schema'];
  if (sites.length > 0) schema.push(`--sites ${names}`);
  if (data === 'table' && column !== '') schema.push(`--label ${quoted(column)}`);
  const start = `fedbus run start --sites ${names} --like schema.json ${MODELS[data]} --start-round`;
  return `${schema.join(' ')} -o schema.json &&\n${start}`;
}
