import type { Server } from '@incus/api/server/server.js';
import { hasStatus } from '@incus/client/api-error.js';
import { client } from '../../api/client.js';
import { BASE } from '../../api/location.js';
import { loginProof } from '../../api/login.js';
import { hasOpenWork, leaveTo } from '../../api/unload.js';

/** A page cannot make the browser forget a certificate, or end `incus webui`. */
export const canLogOut = (server: Server): boolean => loginProof.get() !== undefined || server.auth_user_method === 'oidc';

/** Ends the login on the server, and loads the console afresh so that nothing of the session stays in memory. */
export async function logOut(): Promise<void> {
  if (hasOpenWork() && !confirm('Log out, and end your terminals, uploads and tasks?')) return;
  if (loginProof.get() === undefined) return leaveTo('/oidc/logout');
  try {
    await client.call('DELETE', '/1.0/x-auth/login');
  } catch (error) {
    if (!hasStatus(error, 401)) throw error;
  }
  loginProof.clear();
  leaveTo(`${BASE}/`);
}
