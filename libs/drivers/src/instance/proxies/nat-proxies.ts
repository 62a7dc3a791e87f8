import { join } from 'node:path';
import { ifPresent } from '../../host/files/if-present.js';
import { readdir, readFile, rm, writeFile } from '../../host/lanes/files.js';
import { ownRules } from '../../network/firewall/own-rules.js';
import type { ProxySpec } from '../spec/proxy.js';
import { addNat, natOwner, natRuleset, removeNat } from './proxy-nat.js';

const PREFIX = 'nat.';

/** The NAT proxies of running instances. Each has its rules in `nat.DEVICE` in the run directory, so that a later daemon finds it. */
export class NatProxies {
  constructor(private readonly runDir: string) {}

  /** Adds and removes rules until an instance has the wanted ones. */
  async follow(key: string, proxies: readonly ProxySpec[]): Promise<void> {
    const present = await this.present(key);
    const wanted = proxies.filter((proxy) => proxy.kind === 'nat');
    const kept = wanted.filter((proxy) => present.get(proxy.device) === natRuleset(key, proxy));
    // Removed first: an address may pass from one to another.
    for (const device of present.keys()) {
      if (kept.some((proxy) => proxy.device === device)) continue;
      await removeNat(key, device);
      await rm(this.recordOf(key, device), { force: true });
    }
    for (const proxy of wanted.filter((one) => !kept.includes(one))) {
      await writeFile(this.recordOf(key, proxy.device), natRuleset(key, proxy));
      await addNat(key, proxy);
    }
  }

  end(key: string): Promise<void> {
    return this.follow(key, []);
  }

  async devicesOf(key: string): Promise<string[]> {
    return [...(await this.present(key)).keys()];
  }

  /** For an instance that an earlier daemon started. */
  async adopt(key: string): Promise<void> {
    for (const [device, script] of await this.present(key)) ownRules.adopt({ owner: natOwner(key, device), script });
  }

  private async present(key: string): Promise<Map<string, string>> {
    const rules = new Map<string, string>();
    for (const name of (await ifPresent(readdir(join(this.runDir, key)))) ?? [])
      if (name.startsWith(PREFIX))
        rules.set(decodeURIComponent(name.slice(PREFIX.length)), await readFile(join(this.runDir, key, name), 'utf8'));
    return rules;
  }

  /** Device names may have slashes. */
  private recordOf(key: string, device: string): string {
    return join(this.runDir, key, `${PREFIX}${encodeURIComponent(device)}`);
  }
}
