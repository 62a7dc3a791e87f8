import { quote } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { ipBatch, ipShow } from '../../host/network/ip.js';
import type { OvsdbRemote } from '../../ovsdb/ovsdb-connection.js';
import { SwitchBridge } from '../../ovsdb/switch-bridge.js';
import type { BridgeSettings } from '../config/bridge-settings.js';
import type { IpLink } from '../links/interface-state.js';
import { exists } from '../links/link-files.js';
import { rm, writeFile } from '../../host/lanes/files.js';
import { observeLines, parseObserved, tunnelRemoval } from './bridge-links.js';
import type { BridgeOwnership } from './bridge-ownership.js';
import { inspect } from './external-interfaces.js';
import type { HostBridge } from './host-bridge.js';

const markOf = (directory: string): string => `${directory}/openvswitch`;

/** Whether the network may have a bridge in Open vSwitch. A host that never had one need not be able to reach Open vSwitch. */
export const hasOvsBridge = (directory: string): Promise<boolean> => exists(markOf(directory));

/** `bridge.driver=openvswitch`. Such a bridge outlives a reboot, so its row in the switch's database names the network's directory. */
export class OvsBridge implements HostBridge {
  private readonly rows: SwitchBridge;

  constructor(
    readonly name: string,
    private readonly directory: string,
    private readonly ownership: BridgeOwnership,
    remote: OvsdbRemote,
    private readonly warn: (message: string) => void,
  ) {
    this.rows = new SwitchBridge(remote, name);
  }

  async isForeign(): Promise<boolean> {
    const owner = await this.rows.owner();
    if (owner === undefined) return this.hasInterface();
    // LXD and stock Incus do not mark their bridges.
    return owner === '' ? !(await this.ownership.isInherited()) : owner !== this.directory;
  }

  async ensure(hwaddr: string, { mtu, snoopsMulticast }: BridgeSettings): Promise<void> {
    await writeFile(markOf(this.directory), '');
    await this.rows.converge({ owner: this.directory, hwaddr, mtu, snoopsMulticast });
    if (await this.hasInterface()) return;
    throw new Fault(
      'internal',
      `Open vSwitch could not create bridge ${quote(this.name)}. Load the kernel module "openvswitch", or see the log of ovs-vswitchd`,
    );
  }

  async observe(): Promise<ReturnType<typeof parseObserved>> {
    const names = (await this.rows.portNames()).filter((port) => port.startsWith(`${this.name}-`));
    const ports = (await Promise.all(names.map(inspect))).filter((link) => link !== undefined);
    return parseObserved([...(await ipShow(observeLines(this.name, false))), ports]);
  }

  async holderOf({ ifname, master }: IpLink): Promise<string | undefined> {
    return (await this.rows.holderOf(ifname)) ?? master;
  }

  async attach(port: string): Promise<void> {
    // First: a switch in user space reads the flags of a new port and writes them back.
    await ipBatch([`link set dev ${port} up`]);
    await this.rows.addPort(port);
  }

  detach(port: string): Promise<void> {
    return this.rows.removePort(port);
  }

  async remove(): Promise<void> {
    if (await this.hasOwnRow()) {
      const observed = (await this.hasInterface()) ? await this.observe() : undefined;
      const own = observed && (await this.ownership.ownPart(observed));
      await ipBatch(tunnelRemoval(this.name, own?.ports ?? []));
      await this.rows.remove(this.directory);
    }
    await rm(markOf(this.directory), { force: true });
  }

  /** A network must be removable after Open vSwitch was uninstalled. */
  private async hasOwnRow(): Promise<boolean> {
    try {
      return (await this.rows.owner()) === this.directory;
    } catch (error) {
      if (!(error instanceof Fault) || error.kind !== 'unavailable' || (await this.hasInterface())) throw error;
      this.warn(`Bridge ${quote(this.name)} may remain in the database of Open vSwitch: ${error.message}`);
      return false;
    }
  }

  private hasInterface(): Promise<boolean> {
    return exists(`/sys/class/net/${this.name}`);
  }
}
