/** Writes the shell commands with which a coordinator starts a run at sites. */

/**
 * The options of `fedbus run start` for each type of data. All of these models are solved from sums that the sites
 * compute over their examples, without gradient steps.
 */
const MODELS = {
  table: '--model additive',
  texts: '--model sentence-transformers/all-MiniLM-L6-v2',
  photos: '--model timm/mobilenetv3_small_100.lamb_in1k',
};
type SiteData = keyof typeof MODELS;

/** Return a text as one word of a POSIX shell. */
const quoted = (text: string): string => (/^[\w.,:/-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

export const isThisMachine = (hostname: string): boolean => /^((.+\.)?localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);

export function inviteCommand(gateway: string, sites: readonly string[], hasPhotos: boolean): string {
  const words = [...sites.map(quoted), ...(hasPhotos ? ['--photos'] : [])];
  return `FEDBUS_GATEWAY_URL=${quoted(gateway.replace(/\/$/, ''))} fedbus site invite ${words.join(' ')}`;
}

export const approveCommand = (run: string): string => `fedbus site approve ${run}`;

/** The command for sites with unlabelled photos, which a gateway that cannot manage runs shows in place of a form. */
export const WITH_CLASSES = 'fedbus run start --name NAME --sites all --classes NAME,NAME --start-round';

/**
 * Return two commands. The first writes the schema, and the second starts the run with it. If `sites` is empty, all
 * invited ones take part. `labelColumn` is the column of a table to predict, or empty.
 *
 * If a site has a privacy budget, return only the first. Its output has the second, with an ε that fits what is left.
 */
export function startCommands(
  sites: readonly string[],
  data: SiteData,
  labelColumn: string,
  hasBudget: boolean,
): string {
  const names = quoted(sites.join(',') || 'all');
  const schema = ['fedbus site schema'];
  if (sites.length > 0) schema.push(`--sites ${names}`);
  if (data === 'table' && labelColumn !== '') schema.push(`--label ${quoted(labelColumn)}`);
  schema.push('-o schema.json');
  if (hasBudget) return schema.join(' ');
  const start = `fedbus run start --sites ${names} --like schema.json ${MODELS[data]} --start-round`;
  return `${schema.join(' ')} &&\n${start}`;
}
