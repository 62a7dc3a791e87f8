import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { Locks } from '@incus/base/locks.js';
import { readSmallFile } from '../../host/files/if-present.js';
import { readRecord, writeRecord } from '../../host/files/record-file.js';
import { mkdir, rm } from '../../host/lanes/files.js';
import { chain, dropChains, NFT_TABLE } from '../firewall/nft-network.js';
import { ownRules } from '../firewall/own-rules.js';

const CHAIN = 'egress.closed';
const OWNER = 'NICs that wait for their egress list';

const isBridgePort = (name: string): boolean => readSmallFile(`/sys/class/net/${name}/brport/state`) !== undefined;

/** Drops all that some bridge ports send. It needs no lock of their instances. */
export class ClosedPorts {
  private readonly lock = new Locks<'ports'>();
  private readonly directory: string;
  private readonly file: string;
  private written: readonly string[] | undefined;

  constructor(runDir: string) {
    this.directory = join(runDir, 'egress-closed.member');
    this.file = join(this.directory, 'ports.json');
  }

  has(port: string): boolean {
    return this.written?.includes(port) ?? false;
  }

  /** Opens all others, also those that an earlier daemon has closed. */
  set(wanted: readonly string[]): Promise<void> {
    return this.lock.run('ports', async () => {
      const ports = wanted.filter(isBridgePort);
      if (isDeepStrictEqual(ports, this.written)) return;
      this.written = undefined;
      await (ports.length > 0 ? this.close(ports) : this.openAll());
      this.written = ports;
    });
  }

  private async close(ports: readonly string[]): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    await writeRecord(this.file, ports);
    const rules = ports.map((port) => `iifname "${port}" drop`);
    const table = [`table bridge ${NFT_TABLE} {`, ...chain(CHAIN, 'filter hook prerouting priority -300', rules), '}'];
    await ownRules.write({ owner: OWNER, script: `${[...dropChains('bridge', [CHAIN]), ...table].join('\n')}\n` });
  }

  private async openAll(): Promise<void> {
    if ((await readRecord(this.file)) === undefined) return;
    await ownRules.remove([OWNER], `${dropChains('bridge', [CHAIN]).join('\n')}\n`);
    await rm(this.directory, { recursive: true, force: true });
  }
}
