import { join } from 'node:path';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { type DeviceEntry, rootDisk } from '../../core/device-selectors.js';
import { statSource } from '../host/stat-source.js';
import { attachedDisks, isDiskRequired } from './disk-selectors.js';
import type { DiskSources } from './disk-sources.js';
import { limitsOf } from './io-limits.js';
import { type Fault, faultFrom, invalid, notImplemented } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { parseRawIdmap } from '@incus/api/values/raw-idmap.js';
import type { DiskSpec } from '@incus/drivers/instance/spec/disk.js';
import type { ShareSpec } from '@incus/drivers/instance/spec/mount.js';
import { resolveSource } from '@incus/drivers/instance/guest-links.js';
import { diskIn } from '@incus/drivers/disk/disk-file.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { mergeRawIdmap } from '../../id-maps/id-map-merge.js';
import { isCephfsDisk } from '@incus/api/devices/devices.js';
import { isReadonlyDisk } from '@incus/api/devices/mount-options.js';
import { constants, open, stat, statfs } from '@incus/drivers/host/lanes/files.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { pathOf, RenderedDisks } from './rendered-disks.js';

type Source = Pick<DiskSpec, 'source' | 'isOwn' | 'isVolume' | 'kind' | 'readonly'>;

/** With equal priorities the root disk boots before everything else. */
const ROOT_PRIORITY = '1';

/** File systems on which direct access to images is slow or unsafe, by the magic number of statfs(2): btrfs and ZFS. */
const CACHED_FILE_SYSTEMS = new Set([0x9123683e, 0x2fc12fc1]);

/** Turns the disk devices of a VM into block devices and shared directories. */
export class VmDisks {
  private readonly rendered = new RenderedDisks();

  constructor(
    private readonly volumes: InstanceVolumes,
    private readonly sources: DiskSources,
  ) {}

  /** @throws Fault naming the device */
  async addTo(spec: VmSpec, instance: InstanceRecord, applied?: VmSpec): Promise<VmSpec> {
    const root = rootDisk(instance.expandedDevices);
    const disks = [(await this.rendered.kept(applied?.disks, root)) ?? (await this.rootOf(spec, root))];
    const shares: ShareSpec[] = [];
    for (const entry of attachedDisks(instance.expandedDevices)) {
      const disk = await this.rendered.kept(applied?.disks, entry);
      const share = await this.rendered.kept(applied?.mounts, entry);
      if (disk !== undefined) {
        disks.push(disk);
        continue;
      }
      if (share === undefined && !isAttached(applied, entry)) await refuseGuestLinks(instance, entry);
      const found = share === undefined ? await this.sourceOf(instance, entry) : { share };
      if (found === undefined) continue;
      if ('share' in found) shares.push(this.rendered.note(found.share, entry, pathOf(found.share)));
      else disks.push(this.rendered.note(await diskOf(entry, found), entry, 'path' in found.source ? found.source.path : spec.volumePath));
    }
    return { ...spec, disks: [...disks, ...spec.disks], mounts: [...spec.mounts, ...shares] };
  }

  private async rootOf({ volumePath }: VmSpec, [name, root]: DeviceEntry): Promise<DiskSpec> {
    const path = await diskIn(volumePath);
    if (path === undefined) throw invalid(`Failed to start device ${quote(name)}: The volume has no disk`);
    const source: Source = { source: { path }, isOwn: true, kind: 'disk', readonly: isReadonlyDisk(root) };
    return this.rendered.note(await diskOf([name, { 'boot.priority': ROOT_PRIORITY, ...root }], source), [name, root], volumePath);
  }

  /** @returns Undefined if the source is missing and the disk is optional. */
  private async sourceOf(
    instance: InstanceRecord,
    [name, device]: DeviceEntry,
  ): Promise<Source | { readonly share: ShareSpec } | undefined> {
    const { source = '', pool = '' } = device;
    const fail = (why: string, detail?: Fault['detail']): Error => invalid(`Failed to start device ${quote(name)}: ${why}`, detail);
    const readonly = isReadonlyDisk(device);
    if (source === 'agent:config') return { source: { made: 'agent' }, kind: 'cdrom', readonly: true };
    if (source === 'cloud-init:config') return { source: { made: 'cloud-init' }, kind: 'cdrom', readonly: true };
    if (pool !== '') {
      const [volume = '', ...inside] = source.split('/');
      const { path, content } = await this.volumes.custom(pool, instance.project, volume);
      if (content === 'filesystem') {
        const part = inside.length === 0 ? { source: path } : this.sources.part(instance, name, path, inside.join('/'));
        return { share: shareOf([name, device], part, fail) };
      }
      const isDisc = content === 'iso';
      const disk = await diskIn(path);
      if (disk === undefined) throw fail('The volume has no disk');
      return { source: { path: disk }, isVolume: true, kind: isDisc ? 'cdrom' : 'disk', readonly: readonly || isDisc };
    }
    if (isCephfsDisk(device))
      return { share: shareOf([name, device], { ...this.sources.cephfs(instance, name, device), ...ownersOf(instance) }, fail) };
    if (!source.startsWith('/')) throw notImplemented(`disk source ${source.split(':')[0] ?? ''} (device ${quote(name)})`);
    const found = await statSource(name, source);
    if (found === undefined) {
      if (!isDiskRequired(device)) return undefined;
      throw fail(`Missing source path ${quote(source)} for disk ${quote(name)}`, coded('no-source-path'));
    }
    const confined = this.sources.confined(instance, name, device);
    // A tenant's root must not write as root of the host: it could leave a set-user-ID file there.
    const unprivileged = confined === undefined || readonly ? {} : { owners: [] };
    const directory = { source, ...confined, ...unprivileged, ...ownersOf(instance) };
    if (found.isDirectory()) return { share: shareOf([name, device], directory, fail) };
    if (!found.isFile() && !found.isBlockDevice()) throw fail('The source must be a directory, a disk image or a block device');
    // A user of the project could replace the file between this check and the start.
    if (confined !== undefined) throw notImplemented('disk images of the host in projects with restricted disk paths');
    const isDisc = source.toLowerCase().endsWith('.iso');
    return { source: { path: source }, kind: isDisc ? 'cdrom' : 'disk', readonly: readonly || isDisc };
  }
}

/** Whether the running VM has the source of a disk open already. */
const isAttached = (applied: VmSpec | undefined, [name, { source }]: DeviceEntry): boolean =>
  applied !== undefined &&
  (applied.mounts.some((share) => share.device === name && share.source === source) ||
    applied.disks.some((disk) => disk.device === name && 'path' in disk.source && disk.source.path === source));

/** The guest's root can create links of any owner in a writable share. @throws Fault naming the device */
async function refuseGuestLinks({ expandedDevices }: InstanceRecord, [name, { source = '' }]: DeviceEntry): Promise<void> {
  if (!source.startsWith('/')) return;
  const writable = attachedDisks(expandedDevices).filter(([, disk]) => disk['source']?.startsWith('/') && !isReadonlyDisk(disk));
  const directories = writable.map(([, disk]) => ({ path: disk['source'] ?? '', isGuest: () => true }));
  await resolveSource(source, { directories, isOnlyGuest: () => false }).catch((error: unknown) => {
    throw faultFrom(`Failed to start device ${quote(name)}`, error);
  });
}

/** With `raw.idmap`, shared directories show only the IDs that it maps. */
function ownersOf({ expandedConfig }: InstanceRecord): Pick<ShareSpec, 'owners'> {
  const entries = parseRawIdmap(expandedConfig['raw.idmap'] ?? '');
  return entries.length === 0 ? {} : { owners: mergeRawIdmap([], entries) };
}

function threadsOf(device: DeviceEntry[1]): { readonly threads?: number } {
  const threads = Number(device['io.threads'] || '0');
  return threads === 0 ? {} : { threads };
}

const SHARE_BUSES = ['auto', '9p', 'virtiofs'] as const;
const SHARE_CACHES = ['none', 'metadata', 'unsafe'] as const;
const DISK_BUSES: readonly DiskSpec['bus'][] = ['virtio-scsi', 'virtio-blk', 'nvme', 'usb', 'sata'];
const DISK_CACHES: readonly DiskSpec['cache'][] = ['none', 'writeback', 'unsafe'];

function shareOf(
  [name, device]: DeviceEntry,
  from: Pick<ShareSpec, 'source' | 'made' | 'owners'>,
  fail: (why: string) => Error,
): ShareSpec {
  if (!device['path']) throw fail('Missing mount "path" setting');
  const bus = SHARE_BUSES.find((one) => one === (device['io.bus'] || 'auto'));
  const cache = SHARE_CACHES.find((one) => one === device['io.cache']);
  if (bus === undefined) throw fail(`Directories cannot be shared by ${quote(device['io.bus'] ?? '')}`);
  if (device['io.cache'] === 'writeback') throw fail('"writeback" is a cache mode of disks, not of directories');
  return {
    device: name,
    ...from,
    target: join('/', device['path']),
    readonly: isReadonlyDisk(device),
    recursive: isTrue(device['recursive']),
    ...(bus === 'auto' ? {} : { bus }),
    ...(cache === undefined ? {} : { cache }),
    ...threadsOf(device),
  };
}

async function diskOf([name, device]: DeviceEntry, from: Source): Promise<DiskSpec> {
  const fail = (option: string): Error =>
    invalid(`Failed to start device ${quote(name)}: ${option} ${quote(device[option] ?? '')} is for shared directories only`);
  const bus = DISK_BUSES.find((one) => one === (device['io.bus'] || 'virtio-scsi'));
  if (bus === undefined) throw fail('io.bus');
  const cache = device['io.cache'] ? DISK_CACHES.find((one) => one === device['io.cache']) : await cacheFor(name, from.source);
  if (cache === undefined) throw fail('io.cache');
  const threads = threadsOf(device);
  if ('threads' in threads && bus !== 'virtio-blk')
    throw invalid(`Failed to start device ${quote(name)}: io.threads needs io.bus=virtio-blk`);
  const wwn = device['wwn'] ? { wwn: device['wwn'] } : {};
  return {
    device: name,
    ...from,
    ...threads,
    ...wwn,
    bus,
    cache,
    bootPriority: Number(device['boot.priority'] || '0'),
    limits: limitsOf(device),
  };
}

/** The default cache mode: direct I/O where the host's file system supports it well. */
async function cacheFor(device: string, source: DiskSpec['source']): Promise<DiskSpec['cache']> {
  if ('made' in source) return 'writeback';
  const found = await stat(source.path).catch((error: unknown) => {
    throw faultFrom(`Failed to start device ${quote(device)}: Cannot use its source`, error);
  });
  if (found.isBlockDevice()) return 'none';
  if (CACHED_FILE_SYSTEMS.has((await statfs(source.path)).type)) return 'writeback';
  try {
    const handle = await open(source.path, constants.O_RDONLY | constants.O_DIRECT);
    await handle.close();
    return 'none';
  } catch (error) {
    if (isLaneFault(error)) throw error;
    // A best-effort probe for direct I/O. QEMU reports a file that cannot be opened at all.
    return 'writeback';
  }
}
