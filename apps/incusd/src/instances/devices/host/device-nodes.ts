import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { isTrueOrEmpty, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { deviceNumber } from '@incus/drivers/host/device-number.js';
import { infinibandFiles } from '@incus/drivers/host/devices/infiniband-files.js';
import { UDEV_DATA } from '@incus/drivers/host/devices/udev-files.js';
import type { SysTree } from '@incus/drivers/host/resources/sys-tree.js';
import { madeNodes } from '@incus/drivers/instance/lxc/made-sources.js';
import { nodeMount, withShadows } from '@incus/drivers/instance/spec/device-node.js';
import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';
import type { DeviceNode } from '@incus/drivers/instance/spec/made-source.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import { instanceKey } from '../../../core/access/qualified-names.js';
import { type DeviceEntry, devicesOfType } from '../../core/device-selectors.js';
import { followsHardware, hardwareDevices, hardwareFiles } from './host-hardware.js';
import { statSource } from './stat-source.js';

type Instance = Pick<InstanceRecord, 'project' | 'name' | 'expandedDevices' | 'expandedConfig'>;

const DEFAULT_MODE = 0o660;

/**
 * The device nodes of the host that are hotplugged into a running instance when they appear. For hardware that is selected by vendor,
 * product or serial number, this is udev's data directory, with a trailing slash.
 */
export const awaitedDevices = (devices: InstanceRecord['expandedDevices'], hardware: string): string[] => [
  ...unixDevices(devices).flatMap(([, device]) => (isTrueOrEmpty(device['required']) ? [] : [sourceOf(device)])),
  ...(followsHardware(devices) ? [`${hardware}${UDEV_DATA}/`] : []),
];

const unixDevices = (devices: InstanceRecord['expandedDevices']): DeviceEntry[] => [
  ...devicesOfType(devices, 'unix-char'),
  ...devicesOfType(devices, 'unix-block'),
];

const sourceOf = (device: Readonly<Record<string, string>>): string => device['source'] || device['path'] || '';

/** Finds the device nodes of the host that a container gets. */
export class DeviceNodes {
  /** @param devicesDir The driver creates the nodes below it, in a directory for each instance. */
  constructor(
    private readonly hardware: SysTree,
    private readonly devicesDir: string,
  ) {}

  /** @throws Fault `invalid` naming a device that is required but missing, or is not a device node of its type */
  async of(instance: Instance, idmap: readonly IdRange[]): Promise<MountSpec[]> {
    const mounts = await Promise.all(unixDevices(instance.expandedDevices).map((entry) => this.node(instance, idmap, entry)));
    const found = await Promise.all(hardwareDevices(instance.expandedDevices).map((entry) => this.found(instance, idmap, entry)));
    const ports = await Promise.all(
      devicesOfType(instance.expandedDevices, 'infiniband').map((entry) => this.infiniband(instance, idmap, entry)),
    );
    return withShadows([...mounts.filter((mount) => mount !== undefined), ...found.flat(), ...ports.flat()]);
  }

  /**
   * The device nodes of an InfiniBand port. While the instance has the interface, the host does not list it, so the existing nodes are
   * used.
   */
  private async infiniband(instance: Instance, idmap: readonly IdRange[], [name, device]: DeviceEntry): Promise<MountSpec[]> {
    const { parent = '', nictype } = device;
    const port = nictype === 'sriov' ? (instance.expandedConfig[`volatile.${name}.host_name`] ?? '') : parent;
    const fail = (why: string): Error => invalid(`Failed to start device ${quote(name)}: ${why}`);
    const files = await infinibandFiles(this.hardware, port);
    if (files?.length === 0) throw fail(`Interface ${quote(port)} has no device files. Load the kernel modules ib_umad and ib_uverbs`);
    if (files !== undefined)
      return files.map(({ path, ...node }) => nodeMount(this.directoryOf(instance), name, path, { ...node, ...rightsOf(idmap, {}) }));
    const present = (await madeNodes(this.directoryOf(instance))).filter(({ device: owner }) => owner === name);
    if (present.length === 0) throw fail(`Specified infiniband device ${quote(port || parent)} not found`);
    return present;
  }

  /** The device nodes of hardware that is selected by vendor, product or serial number. */
  private async found(instance: Instance, idmap: readonly IdRange[], entry: DeviceEntry): Promise<MountSpec[]> {
    const rights = rightsOf(idmap, entry[1]);
    const files = await hardwareFiles(this.hardware, entry);
    return files.map(({ path, ...node }) => nodeMount(this.directoryOf(instance), entry[0], path, { ...node, ...rights }));
  }

  private async node(instance: Instance, idmap: readonly IdRange[], [name, device]: DeviceEntry): Promise<MountSpec | undefined> {
    const fail = (why: string): Error => invalid(`Failed to start device ${quote(name)}: ${why}`);
    const source = sourceOf(device);
    const { major = '', minor = '' } = device;
    const type = device['type'] === 'unix-block' ? 'b' : 'c';
    const found = await statSource(name, source).catch((error: Error) => {
      // No device can be at such a path, so an optional one is absent.
      const { code = '' } = error.cause as NodeJS.ErrnoException;
      if (isTrueOrEmpty(device['required']) || !['ELOOP', 'ENAMETOOLONG'].includes(code)) throw error;
      return undefined;
    });
    if (found === undefined && (major === '' || minor === '')) {
      if (!isTrueOrEmpty(device['required'])) return undefined;
      throw fail("The required device path doesn't exist and the major and minor settings are not specified");
    }
    if (found !== undefined && !(type === 'b' ? found.isBlockDevice() : found.isCharacterDevice())) {
      // It may be a parent directory of a device node that appears later.
      if (!isTrueOrEmpty(device['required'])) return undefined;
      throw fail(`Path specified is not a ${device['type']} device`);
    }
    if ((major === '') !== (minor === '')) throw fail(`Both major and minor must be supplied for device: ${source}`);
    const number = major === '' ? deviceNumber(found?.rdev ?? 0) : { major: Number(major), minor: Number(minor) };
    return nodeMount(this.directoryOf(instance), name, device['path'] || source, { type, ...number, ...rightsOf(idmap, device) });
  }

  private directoryOf({ project, name }: Instance): string {
    return join(this.devicesDir, instanceKey(project, name));
  }
}

/** The owner and mode of a device node. */
const rightsOf = (idmap: readonly IdRange[], { mode, uid, gid }: DeviceEntry[1]): Pick<DeviceNode, 'mode' | 'uid' | 'gid'> => ({
  mode: mode ? Number.parseInt(mode, 8) : DEFAULT_MODE,
  uid: hostId(idmap, 'uid', uid),
  gid: hostId(idmap, 'gid', gid),
});

/** Maps an ID of the container to the host. @throws Fault `invalid` for an ID outside its map */
export function hostId(idmap: readonly IdRange[], kind: 'uid' | 'gid', text: string | undefined): number {
  const id = Number(text || '0');
  if (idmap.length === 0) return id;
  const isIn = (range: IdRange): boolean =>
    (range.kind === kind || range.kind === 'both') && id >= range.containerId && id < range.containerId + range.count;
  const range = idmap.find(isIn);
  if (range === undefined) throw invalid(`The instance has no ${kind} ${id}`);
  return range.hostId + id - range.containerId;
}
