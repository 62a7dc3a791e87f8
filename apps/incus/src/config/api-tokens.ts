import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { ClientConfig } from './client-config.js';

/** Below the directory of the configuration. */
export const apiTokenFile = (remote: string): string[] => ['apitokens', remote];

export function readApiToken(config: ClientConfig, remote: string): string {
  const file = config.path(...apiTokenFile(remote));
  if (!existsSync(file)) throw new Error(`The API token of remote "${remote}" is missing: ${file}. Remove the remote, and add it again`);
  return readFileSync(file, 'utf8');
}

export function storeApiToken(config: ClientConfig, remote: string, token: string): void {
  const file = config.path(...apiTokenFile(remote));
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  // An existing file would keep its mode.
  rmSync(file, { force: true });
  writeFileSync(file, `${token}\n`, { mode: 0o600, flag: 'wx' });
}
