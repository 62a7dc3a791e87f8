import { readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { ipBatch } from '../../host/ip.js';
import { applyNft } from '../../host/nft.js';
import { run, runOk } from '../../host/process.js';
import { NFT_TABLE } from '../../network/firewall/nft-network.js';
import type { NicLimitValues, NicSpec } from '../spec/nic.js';
import { unlessMissing } from '../../network/links/link-files.js';

/** The burst size, as a fraction of the traffic of one second. Larger bursts are dropped. */
const BURST_PART = 40;

/** The kernel's default for a new interface. */
const QUEUE_LENGTH = 1000;

/** Sets the traffic limits of NICs on their host side. All of them except the priority disappear with the interface. */
export class NicLimits {
  /** @param key The key of the instance. */
  constructor(
    private readonly runDir: string,
    private readonly key: string,
  ) {}

  /** Replaces all limits of a NIC, or none. @throws Fault `internal`, also if the kernel lacks a feature */
  async set(nic: NicSpec, before: NicSpec | undefined): Promise<void> {
    const [limits, had] = [nic.limits ?? {}, before?.limits ?? {}];
    await Undo.run(async (undo) => {
      const change = async <K extends keyof NicLimitValues>(key: K, apply: (value: NicLimitValues[K]) => Promise<void>): Promise<void> => {
        if (limits[key] === had[key]) return;
        undo.add(`restore the limits of ${nic.device}`, () => apply(had[key]));
        await apply(limits[key]);
      };
      await change('queueLength', (length) => ipBatch([`link set ${nic.hostName} txqueuelen ${length ?? QUEUE_LENGTH}`]));
      await change('ingressBits', (bits) => this.setIngress(nic, bits));
      await change('egressBits', (bits) => this.setEgress(nic, bits));
      await change('priority', (priority) => this.setPriority(nic, priority));
    });
  }

  /** Call when the instance has stopped. */
  async end(): Promise<void> {
    const names = (await unlessMissing(readdir(join(this.runDir, this.key)))) ?? [];
    for (const name of names) if (name.startsWith('netprio.')) await this.removePriority(name.slice('netprio.'.length));
  }

  /** Ingress of the instance is egress of the host side, so excess packets can be queued. */
  private async setIngress({ device, hostName }: NicSpec, bits: number | undefined): Promise<void> {
    const what = `limits.ingress of device "${device}"`;
    await dropQueue(what, hostName, 'htb', 'root');
    if (bits === undefined) return;
    await tc(what, 'qdisc', 'add', 'dev', hostName, 'root', 'handle', '1:0', 'htb', 'default', '10');
    await tc(what, 'class', 'add', 'dev', hostName, 'parent', '1:0', 'classid', '1:10', 'htb', 'rate', `${bits}bit`);
    await tc(what, 'filter', 'add', 'dev', hostName, 'parent', '1:0', 'protocol', 'all', 'u32', 'match', 'u32', '0', '0', 'flowid', '1:1');
  }

  /** Egress of the instance cannot be queued on the host side, so excess packets are dropped. */
  private async setEgress({ device, hostName }: NicSpec, bits: number | undefined): Promise<void> {
    const what = `limits.egress of device "${device}"`;
    await dropQueue(what, hostName, 'ingress', 'ingress');
    if (bits === undefined) return;
    await tc(what, 'qdisc', 'add', 'dev', hostName, 'handle', 'ffff:0', 'ingress');
    const police = ['police', 'rate', `${bits}bit`, 'burst', String(Math.trunc(bits / BURST_PART)), 'mtu', '64kb', 'drop'];
    await tc(what, 'filter', 'add', 'dev', hostName, 'parent', 'ffff:0', 'protocol', 'all', 'u32', 'match', 'u32', '0', '0', ...police);
  }

  private async setPriority({ hostName }: NicSpec, priority: number | undefined): Promise<void> {
    await this.removePriority(hostName);
    if (priority === undefined) return;
    await writeFile(join(this.runDir, this.key, `netprio.${hostName}`), '');
    const hook = `type filter hook egress device "${hostName}" priority 0;`;
    await applyNft(
      `table netdev ${NFT_TABLE} {\n  chain ${chainOf(this.key, hostName)} {\n    ${hook}\n    meta priority set "0:${priority}"\n  }\n}\n`,
    );
  }

  private async removePriority(hostName: string): Promise<void> {
    // Some kernels take the chain away with its interface, others keep it.
    const chain = `netdev ${NFT_TABLE} ${chainOf(this.key, hostName)}`;
    if ((await run(['nft', 'list', 'chain', ...chain.split(' ')])).exitCode === 0) await applyNft(`delete chain ${chain}\n`);
    await rm(join(this.runDir, this.key, `netprio.${hostName}`), { force: true });
  }
}

const chainOf = (key: string, hostName: string): string => `egress.netprio.${key}.${hostName}`;

async function dropQueue(what: string, hostName: string, kind: string, where: string): Promise<void> {
  const present = await runOk(['tc', 'qdisc', 'show', 'dev', hostName]);
  if (present.includes(`qdisc ${kind} `)) await tc(what, 'qdisc', 'del', 'dev', hostName, where);
}

async function tc(what: string, ...args: readonly string[]): Promise<void> {
  const { exitCode, stderr } = await run(['tc', ...args]);
  if (exitCode === 0) return;
  const lacks = /Failed to load TC action module|Specified qdisc kind is unknown|Failed to find|not found/i.test(stderr);
  const reason = lacks ? 'the kernel of the host cannot do it' : 'the kernel refused it';
  throw new Fault(
    'internal',
    `Failed to apply ${what}: ${reason} (tc ${args.slice(0, 2).join(' ')}: ${stderr.trim().split('\n').join('; ')})`,
  );
}
