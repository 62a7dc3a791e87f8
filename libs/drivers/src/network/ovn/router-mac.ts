import { createHash } from 'node:crypto';
import { macOfPattern } from '@incus/api/values/mac-pattern.js';

/** MAC address of a network's router. @param seed The same on all members, and different in other clusters. */
export function routerMac(seed: string, network: number, config: Readonly<Record<string, string>>, pattern?: string): string {
  if (config['bridge.hwaddr']) return config['bridge.hwaddr'];
  const digest = createHash('sha256').update(`${seed}.0.${network}`).digest('hex');
  return macOfPattern(digest, pattern);
}
