/**
 * Decides which token the browser keeps for new tabs: its *login*. A tab always uses the token of the link that opened
 * it, but an invitation must not cost an administrator their login.
 */
import { GatewayApi, GatewayError, type Me, REFUSAL_CODES } from '../gateway/api';
import { ROLES } from '../schemas/generated/constants';
import { type BrowserEnvironment, TOKEN_KEY } from './settings';

/** A token for all runs and purposes ranks above every limited one. Among these, the role decides. */
function rankOf({ role, run, only }: Me): number {
  const isLimited = run !== null || only !== null;
  return ROLES.indexOf(role) + (isLimited ? 0 : ROLES.length);
}

/**
 * Make a tab's valid token the login, unless the stored one is still valid and ranks higher. Return true in that case.
 * Throws GatewayError if the gateway cannot say.
 */
export async function offerLogin(api: GatewayApi, me: Me, shared: BrowserEnvironment['shared']): Promise<boolean> {
  const stored = shared.getItem(TOKEN_KEY) ?? '';
  if (stored === api.token) return false;
  const login = me.role === 'admin' || stored === '' ? null : await described(new GatewayApi(api.base, stored));
  if (login !== null && rankOf(login) > rankOf(me)) return true;
  shared.setItem(TOKEN_KEY, api.token);
  return false;
}

/** Return null for a token that opens no page. */
function described(api: GatewayApi): Promise<Me | null> {
  return api.me().catch((error: unknown) => {
    if (error instanceof GatewayError && REFUSAL_CODES.includes(error.code)) return null;
    throw error;
  });
}

/** Load the page again with the browser's login instead of this tab's token. */
export function returnToLogin(): void {
  sessionStorage.removeItem(TOKEN_KEY);
  location.reload();
}
