import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { networkNameError, requireName } from '@incus/api/values/names.js';
import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import { ipBatch } from '../../host/network/ip.js';
import { readRecord, writeRecord } from '../../host/files/record-file.js';
import { checkBgpPasswords } from '../config/bgp-peers.js';
import type { NetworkDriver, NetworkSpec, NicReservation, ReservedAddresses } from '../driver.js';
import { bringUp, hostInterfaceType, vlanInterfaceName } from '../links/host-interfaces.js';
import { interfaceState } from '../links/interface-state.js';
import { exists } from '../links/link-files.js';
import { checkParentConfig, checkUplinkRanges, type ParentNetworkType } from './parent-rules.js';
import { createVlan, isOwnVlan, requireSameVlan } from '../links/vlan-links.js';
import { mkdir, readFile, rename, rm } from '../../host/lanes/files.js';

type Config = Readonly<Record<string, string>>;

/** Records what was changed on an interface of the host, so that it can be restored. */
interface Changed {
  readonly name: string;
  /** A VLAN that did not exist before. */
  readonly isMade: boolean;
  /** See {@link isOwnVlan}. */
  readonly isMarked?: boolean;
  /** The original MTU. Undefined if it was not changed. */
  readonly mtu?: number;
}

const RECORD_FILE = 'parent.json';

/** The interface of such a network: its parent, or the VLAN on it. */
export const parentInterface = ({ parent = '', vlan = '' }: Config): string => (vlan === '' ? parent : vlanInterfaceName(parent, vlan));

/**
 * Runs networks that are an interface of the host: `physical`, `macvlan` and `sriov`.
 *
 * A `physical` network has its interface for itself. It creates the VLAN and sets the MTU, and restores both when it stops. Each change is
 * recorded in the network's directory before it is made. The other types only name the interface, and their NICs do the rest.
 */
export class ParentDriver implements NetworkDriver {
  constructor(
    readonly type: ParentNetworkType,
    private readonly networksDir: string,
  ) {}

  checkName(name: string): void {
    requireName(networkNameError, name);
  }

  validate(name: string, config: Config): void {
    this.checkName(name);
    checkParentConfig(this.type, name, config);
  }

  validateAddresses(name: string, config: Config, former?: Config): void {
    checkBgpPasswords(name, config, former);
    checkUplinkRanges(config);
  }

  fill(_name: string, config: Config): Promise<Config> {
    return Promise.resolve(config);
  }

  resolveAuto(_name: string, config: Config): Promise<Config> {
    return Promise.resolve(config);
  }

  async converge({ name, config }: NetworkSpec): Promise<void> {
    this.validate(name, config);
    const { parent = '' } = config;
    // An uplink that only other members are connected to.
    if (this.type === 'physical' && parent === 'none') return;
    if ((await hostInterfaceType(parent)) === undefined) throw new Fault('internal', `Parent interface ${quote(parent)} not found`);
    if (this.type === 'macvlan') await bringUp(parent);
    if (this.type !== 'physical') return;
    const known = await this.changed(name);
    try {
      await this.prepare(name, config, known);
    } catch (error) {
      if (known === undefined) await this.giveBack(name);
      throw error;
    }
  }

  private async prepare(name: string, config: Config, known: Changed | undefined): Promise<void> {
    const { parent = '', vlan = '', mtu = '' } = config;
    const interfaceName = parentInterface(config);
    const isOther = known !== undefined && (known.name !== interfaceName || (known.mtu !== undefined && mtu === ''));
    if (isOther) await this.giveBack(name);
    const changed = isOther ? undefined : known;
    const isThere = (await hostInterfaceType(interfaceName)) !== undefined;
    const link = { name: interfaceName, parent, id: Number(vlan), gvrp: isTrue(config['gvrp']) };
    if (isThere && vlan !== '') await requireSameVlan(link);
    const former = changed?.mtu ?? (mtu !== '' && isThere ? await mtuOf(interfaceName) : undefined);
    const isMade = !isThere || (changed?.isMade === true && (await isOwnVlan(interfaceName, changed.isMarked)));
    const isMarked = !isThere || changed?.isMarked === true;
    if (isMade || former !== undefined)
      await this.record(name, { name: interfaceName, isMade, isMarked, ...(former === undefined ? {} : { mtu: former }) });
    if (!isThere) await createVlan(link);
    if (mtu !== '') await ipBatch([`link set dev ${interfaceName} mtu ${Number(mtu)}`]);
  }

  applyRules(): Promise<void> {
    return Promise.resolve();
  }

  async remove({ name }: Pick<NetworkSpec, 'id' | 'name'>): Promise<void> {
    await this.giveBack(name);
  }

  removeLeftovers(name: string): Promise<void> {
    return this.giveBack(name);
  }

  async stop({ name }: Pick<NetworkSpec, 'id' | 'name'>): Promise<void> {
    await this.giveBack(name);
  }

  async rename({ name }: Pick<NetworkSpec, 'id' | 'name'>, newName: string): Promise<void> {
    this.checkName(newName);
    await this.giveBack(name);
  }

  /** Addresses are assigned outside of this host, so there is nothing to reserve. */
  reserve(_network: NetworkSpec, { ipv4, ipv6 }: NicReservation): Promise<ReservedAddresses> {
    return Promise.resolve({ ipv4, ipv6 });
  }

  release(): Promise<void> {
    return Promise.resolve();
  }

  /** The daemon runs no DHCP server here. */
  leases(): Promise<NetworkLease[]> {
    return Promise.resolve([]);
  }

  /** The interface may be missing: it may have been passed to an instance, or be a VLAN that no NIC has created yet. */
  async state({ config }: Pick<NetworkSpec, 'name' | 'config'>): Promise<NetworkState> {
    const name = parentInterface(config);
    if ((await hostInterfaceType(name)) !== undefined) return interfaceState(name);
    return {
      ...{ addresses: [], counters: null, hwaddr: '', mtu: 0, state: 'unavailable', type: 'unknown' },
      ...{ bond: null, bridge: null, vlan: null, ovn: null },
    };
  }

  /** Restores the interface. Safe to repeat, and does nothing if it was not changed. */
  private async giveBack(network: string): Promise<void> {
    if (!(await exists(this.file(network)))) return;
    const changed = await this.changed(network);
    if (changed !== undefined && (await hostInterfaceType(changed.name)) !== undefined) {
      if (changed.isMade && (await isOwnVlan(changed.name, changed.isMarked))) await ipBatch([`link delete dev ${changed.name}`]);
      else if (changed.mtu !== undefined) await ipBatch([`link set dev ${changed.name} mtu ${changed.mtu}`]);
    }
    await rm(join(this.networksDir, network), { recursive: true, force: true });
  }

  private file(network: string): string {
    return join(this.networksDir, network, RECORD_FILE);
  }

  /** The directory never exists without the record: an empty one would claim a bridge of the same name as a managed one. */
  private async record(network: string, changed: Changed): Promise<void> {
    const dir = join(this.networksDir, network);
    if (await exists(dir)) return writeRecord(this.file(network), changed);
    // No network can have a name with a colon.
    const draft = `${dir}:new`;
    await mkdir(draft, { recursive: true, mode: 0o711 });
    await writeRecord(join(draft, RECORD_FILE), changed);
    await rename(draft, dir);
  }

  private changed(network: string): Promise<Changed | undefined> {
    return readRecord(this.file(network));
  }
}

const mtuOf = async (name: string): Promise<number> => Number(await readFile(`/sys/class/net/${name}/mtu`, 'utf8'));
