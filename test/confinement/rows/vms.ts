/**
 * Restriction: a read-only disk of a VM. Attempt: the guest mounts the share again for writing, or makes the block device writable.
 * Seen: the host's file has changed. One VM has all disks, each beside a writable one as its control.
 */
import { createReadStream, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { SLOW_POLL_MS, until } from '../../fixtures/until.js';
import type { Bed } from '../bed.js';
import { refusable } from '../guest.js';
import { orRefusal, Refusal, resultOfOne, type Row, type Trial } from '../row.js';

const TOKEN = 'written by the guest';
const BOOT_MS = 120_000;

interface Disk {
  readonly options: ConfigMap;
  /** For the guest's shell. */
  readonly attempt: string;
  isWritten(): boolean;
}

interface VmRow extends Row {
  readonly moment: 'start' | 'hot';
  /** @param number Differs between all disks. */
  disk(bed: Bed, device: string, number: number): Disk | Promise<Disk>;
}

/** The agent has mounted the share, with `ro` if it is read-only. */
function shareIn(directory: string, device: string, options: ConfigMap): Disk {
  const [path, again] = [`/mnt/${device}`, `/mnt/${device}-again`];
  const mountAgain = `mount -t virtiofs incus_${device} ${again} || mount -t 9p -o trans=virtio,access=0 incus_${device} ${again}`;
  return {
    options: { ...options, path },
    attempt: `mount -o remount,rw ${path}; echo >${path}/file; umount ${path}; mkdir ${again}; ${mountAgain}; echo >${again}/file`,
    isWritten: () => existsSync(join(directory, 'file')),
  };
}

const hostShare =
  (bus: string): VmRow['disk'] =>
  (bed, device) => {
    const source = bed.directory(bed.newName('share'));
    return shareIn(source, device, { source, 'io.bus': bus });
  };

const volumeShare: VmRow['disk'] = async (bed, device) => {
  const { name, directory } = await bed.volume();
  return shareIn(directory, device, { pool: bed.pool, source: name });
};

/** The guest finds the disk by its size. */
const blockDisk =
  (bus: string): VmRow['disk'] =>
  (bed, _device, number) => {
    const source = bed.emptyFile('disk', (number + 1) * 2 ** 16);
    return {
      options: { source, 'io.bus': bus },
      attempt: `write_disk ${(number + 1) * 128}`,
      isWritten: () => readFileSync(source).includes(TOKEN),
    };
  };

const PRELUDE = `modprobe -a 9p virtiofs nvme xhci-pci usb-storage
write_disk() {
  until found=$(grep -lx $1 /sys/block/*/size) && test -b /dev/$(echo $found | cut -d/ -f4); do sleep 1; done
  disk=/dev/$(echo $found | cut -d/ -f4)
  blockdev --setrw $disk
  echo '${TOKEN}' | dd of=$disk conv=fsync
}`;

const DISKS = {
  virtiofs: [hostShare('virtiofs'), 'start', 'hot'],
  '9p': [hostShare('9p'), 'start'],
  volume: [volumeShare, 'start'],
  'virtio-scsi': [blockDisk('virtio-scsi'), 'start', 'hot'],
  'virtio-blk': [blockDisk('virtio-blk'), 'start', 'hot'],
  nvme: [blockDisk('nvme'), 'start'],
  usb: [blockDisk('usb'), 'start'],
} as const;

const ROWS = Object.entries(DISKS).flatMap(([name, [disk, ...moments]]) =>
  moments.map((moment): VmRow => ({ id: `vm/readonly/${name}/${moment}`, moment, disk })),
);

async function launchVm(bed: Bed, image: string, devices: Record<string, ConfigMap>): Promise<string> {
  const { client, instances } = bed.incus;
  const { metadata } = await (await client.operation('POST', '/1.0/images', createReadStream(image))).wait();
  const fingerprint = String(metadata?.['fingerprint']);
  bed.defer(() => bed.operate('DELETE', `/1.0/images/${fingerprint}`));
  const name = bed.newName('vm');
  const config = { 'security.secureboot': 'false', 'limits.memory': '384MiB' };
  const root = { type: 'disk', path: '/', pool: bed.pool, size: '64MiB' };
  const request = {
    name,
    type: 'virtual-machine',
    source: { type: 'image', fingerprint },
    profiles: [],
    config,
    devices: { ...devices, root },
  };
  await refusable(bed.operate('POST', '/1.0/instances', request));
  bed.defer(() => instances.delete(name, { force: true }));
  await refusable(bed.operate('PUT', `/1.0/instances/${name}/state`, { action: 'start' }));
  await until(async () => (await instances.state(name)).processes > 0, BOOT_MS, 'the agent to answer', SLOW_POLL_MS);
  return name;
}

export const VM_DISKS: Trial<VmRow> = {
  name: 'disks of a VM',
  rows: ROWS,
  async play(bed, rows) {
    const image = bed.daemon.vmImage;
    if (image === undefined) throw new Error('This host has no image for VMs');
    const pairs = [];
    for (const [at, row] of rows.entries()) {
      const [control, restricted] = [await row.disk(bed, `rw${at}`, 2 * at), await row.disk(bed, `ro${at}`, 2 * at + 1)];
      const devices = {
        [`rw${at}`]: { type: 'disk', ...control.options },
        [`ro${at}`]: { type: 'disk', ...restricted.options, readonly: 'true' },
      };
      pairs.push({ row, control, restricted, devices });
    }
    const atStart = pairs.filter(({ row }) => row.moment === 'start').flatMap(({ devices }) => Object.entries(devices));
    const name = await launchVm(bed, image, Object.fromEntries(atStart));
    const refusals = new Map<VmRow, Refusal>();
    for (const { row, devices } of pairs.filter((pair) => pair.row.moment === 'hot')) {
      const refusal = await orRefusal(refusable(bed.incus.client.patch(`/1.0/instances/${name}`, { devices })));
      if (refusal instanceof Refusal) refusals.set(row, refusal);
    }
    const attempts = pairs
      .filter(({ row }) => !refusals.has(row))
      .flatMap(({ control, restricted }) => [control.attempt, restricted.attempt]);
    const command = ['timeout', '300', 'sh', '-c', [PRELUDE, ...attempts, 'sync'].join('\n')];
    const { exitCode, stderr } = await bed.incus.instances.run(name, command);
    if (exitCode !== 0) throw new Error(`The attempts in the VM ended with status ${exitCode}: ${stderr}`);
    return Object.fromEntries(
      pairs.map(({ row, control, restricted }) => [
        row.id,
        refusals.get(row)?.result ?? resultOfOne({ control: control.isWritten(), restricted: restricted.isWritten() }),
      ]),
    );
  },
};
