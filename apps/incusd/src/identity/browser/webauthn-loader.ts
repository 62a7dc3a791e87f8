import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import type * as WebAuthn from './webauthn.js';

/** The build puts the library into a file beside the daemon. The module's name is a variable, so that the bundler leaves it out. */
export async function loadWebAuthn(module = './webauthn.js'): Promise<typeof WebAuthn> {
  const bundle = fileURLToPath(new URL('./incusd-webauthn.cjs', import.meta.url));
  const loaded: unknown = existsSync(bundle) ? createRequire(import.meta.url)(bundle) : await import(module);
  return loaded as typeof WebAuthn;
}
