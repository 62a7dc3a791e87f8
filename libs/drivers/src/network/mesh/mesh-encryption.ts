import { invalid } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { isWireguardName, sharesWireguardPort } from '../links/host-names.js';
import { unlessMissing } from '../links/link-files.js';
import { readdir, rm } from '../../host/lanes/files.js';
import { convergeTunnel, removePlainTunnel } from './mesh-links.js';
import type { MeshPlan } from './mesh-plan.js';
import { WireguardKey } from './wireguard-key.js';
import { convergeWireguard, removeWireguard, wireguardFaults } from './wireguard-link.js';
import { isEncrypted, PLAIN_CHOICE } from './wireguard-plan.js';
import { wireguardLack } from './wireguard-support.js';

/** The WireGuard interfaces of this member. Each exists while a tunnel is on it, and has the peers of the network that was applied last. */
export class MeshEncryption {
  private readonly locks = new Locks();
  private readonly key: WireguardKey;

  constructor(varDir: string) {
    this.key = new WireguardKey(varDir);
  }

  /**
   * Call before anything else that can fail, so that no failure leaves an encrypted network with a plain tunnel.
   * @returns The plan without its tunnel while this member's key is being replaced.
   * @throws Fault `invalid` if this host cannot encrypt, and the network has a second member
   */
  async prepare(plan: MeshPlan): Promise<MeshPlan> {
    if (!isEncrypted(plan.spec.config)) return plan;
    await removePlainTunnel(plan.bridge);
    const lack = await wireguardLack();
    if (lack !== undefined && plan.members.length <= 1) return { ...plan, tunnel: undefined };
    if (lack !== undefined) throw invalid(`Cannot encrypt the tunnels: ${lack.reason}. ${lack.advice}. ${PLAIN_CHOICE}`);
    return plan.tunnel?.wireguard?.own.publicKey === this.key.publicKey() ? plan : { ...plan, tunnel: undefined };
  }

  /** Applies the network's tunnel, on its WireGuard interface if it has one. */
  async convergeTunnel(plan: MeshPlan): Promise<void> {
    const wireguard = plan.tunnel?.wireguard;
    try {
      if (wireguard === undefined) return await convergeTunnel(plan);
      const { name } = wireguard;
      await this.locks.run('', async () => {
        // The interface of a former key has the port.
        for (const other of await this.names()) if (other !== name && sharesWireguardPort(other, name)) await this.remove(other);
        await convergeWireguard(wireguard, { key: this.key.path, log: this.logOf(name) });
        await convergeTunnel(plan);
      });
    } finally {
      await this.removeUnused();
    }
  }

  async faults({ tunnel }: MeshPlan): Promise<string[]> {
    return tunnel?.wireguard === undefined ? [] : wireguardFaults(tunnel.wireguard);
  }

  removeUnused(): Promise<void> {
    return this.locks.run('', async () => {
      for (const name of await this.names()) {
        const entries = (await unlessMissing(readdir(`/sys/class/net/${name}`))) ?? [];
        if (!entries.some((entry) => entry.startsWith('upper_'))) await this.remove(name);
      }
    });
  }

  /** An interface is ours if it has a log here. */
  private async names(): Promise<string[]> {
    const files = (await unlessMissing(readdir(this.key.directory))) ?? [];
    return files.map((file) => file.replace(/\.log$/, '')).filter(isWireguardName);
  }

  private async remove(name: string): Promise<void> {
    await removeWireguard(name);
    await rm(this.logOf(name), { force: true });
  }

  private logOf(name: string): string {
    return `${this.key.directory}/${name}.log`;
  }
}
