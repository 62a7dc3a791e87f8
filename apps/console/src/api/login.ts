import type { AuthSelf } from '@incus/api/access/auth-group.js';
import { LOGIN_PROOF_HEADER } from '@incus/api/access/auth-login.js';
import type { Server } from '@incus/api/server/server.js';
import { hasStatus } from '@incus/client/api-error.js';
import { FetchClient } from '@incus/client/fetch-client.js';
import { Cell } from './cell.js';
import { BASE } from './location.js';
import { leaveTo } from './unload.js';

const PROOF_KEY = 'incus.login';

/** The page's half of a login by link or passkey. Browsers with a certificate or an OIDC login have none. */
export const loginProof = {
  get: (): string | undefined => localStorage.getItem(PROOF_KEY) ?? undefined,
  set: (proof: string): void => localStorage.setItem(PROOF_KEY, proof),
  clear: (): void => localStorage.removeItem(PROOF_KEY),
  /** Calls `listener` when a different tab logs in or out. */
  watch(listener: () => void): () => void {
    const onStorage = ({ key }: StorageEvent): void => void (key === PROOF_KEY && listener());
    addEventListener('storage', onStorage);
    return () => removeEventListener('storage', onStorage);
  },
};

export function loginHeaders(): Record<string, string> {
  const proof = loginProof.get();
  return proof === undefined ? {} : { [LOGIN_PROOF_HEADER]: proof };
}

/** True from the end of a login until the same user has logged in again. The console keeps its state during that time. */
export const hasLoginEnded = new Cell(false);

/** Its requests do not wait for a login. */
export const direct = new FetchClient({ headers: loginHeaders });

/** The user whose drafts, tasks and terminals are in this page. */
let owner: { readonly id: string; readonly proof: string | undefined } | undefined;

/** For a different user the console is loaded afresh, so that nothing of the last one remains. @returns False if that has begun. */
export function claimPage(id: string): boolean {
  if (owner !== undefined && owner.id !== id) {
    leaveTo(`${BASE}/`);
    return false;
  }
  owner = { id, proof: loginProof.get() };
  return true;
}

/** Reads the server, and keeps {@link hasLoginEnded} current. @returns Null if the browser is not logged in. */
export async function readServer(): Promise<Server | null> {
  const server = await readIfTrusted();
  if (owner === undefined) return server;
  const isNewLogin = server !== null && (hasLoginEnded.get() || owner.proof !== loginProof.get());
  const isOwner = !isNewLogin || claimPage((await direct.getEvenIfStale<AuthSelf>('/1.0/x-auth/self')).value.id);
  hasLoginEnded.set(server === null || !isOwner);
  return isOwner ? server : null;
}

async function readIfTrusted(): Promise<Server | null> {
  const proof = loginProof.get();
  try {
    const { value } = await direct.getEvenIfStale<Server>('/1.0');
    if (value.auth === 'trusted') return value;
  } catch (error) {
    if (!hasStatus(error, 401)) throw error;
    // The login has ended, but the browser may still have a certificate.
    if (loginProof.get() === proof) loginProof.clear();
  }
  return loginProof.get() === proof ? null : readIfTrusted();
}

let check: Promise<unknown> | undefined;

/** Whether a request that was sent with this proof has failed because the login has ended. */
async function isOfEndedLogin(proof: string | undefined): Promise<boolean> {
  // If the server does not answer, the caller reports its own error.
  check ??= readServer()
    .catch(() => undefined)
    .finally(() => (check = undefined));
  await check;
  return hasLoginEnded.get() || (owner !== undefined && loginProof.get() !== proof);
}

/**
 * Sends a request when there is a login, and again after a new one if the server refuses it for that reason.
 * @param isRefusal Whether an error may have that reason, and the request may be repeated.
 */
export async function acrossLogins<T>(send: () => Promise<T>, signal?: AbortSignal, isRefusal = isUnauthorized): Promise<T> {
  for (;;) {
    await hasLoginEnded.until((hasEnded) => !hasEnded, signal);
    const proof = loginProof.get();
    try {
      return await send();
    } catch (error) {
      if (!isRefusal(error) || !(await isOfEndedLogin(proof))) throw error;
    }
  }
}

export const isUnauthorized = (error: unknown): boolean => hasStatus(error, 401) || hasStatus(error, 403);
