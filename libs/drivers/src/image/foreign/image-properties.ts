/** The properties of an image that is made of a foreign disk. */
import { installAgent } from './imported-guest.js';
import type { PartitionTable } from '../disks/partition-table.js';
import type { OvfMachine } from './ovf.js';

export interface MachineFacts {
  readonly format: string;
  readonly architecture: string;
  readonly table: PartitionTable | undefined;
  readonly described: OvfMachine | undefined;
}

const MIB = 1024 ** 2;

const FIRMWARE_DEFAULTS = {
  bios: { 'defaults.security.csm': 'true', 'defaults.security.secureboot': 'false' },
  efi: { 'defaults.security.secureboot': 'false' },
  'secure-boot': { 'defaults.security.secureboot': 'true' },
} as const;

export function propertiesOf(facts: MachineFacts): Record<string, string> {
  const { described, format } = facts;
  const { name = '', cpus, memoryBytes, isWindows = false } = described ?? {};
  const firmware = firmwareOf(facts);
  return {
    ...(name === '' ? {} : { description: name.slice(0, 200) }),
    ...(isWindows ? { os: 'Windows' } : {}),
    ...(cpus === undefined ? {} : { 'defaults.limits.cpu': `${cpus}` }),
    ...(memoryBytes === undefined ? {} : { 'defaults.limits.memory': `${Math.ceil(memoryBytes / MIB)}MiB` }),
    ...(firmware === undefined ? {} : FIRMWARE_DEFAULTS[firmware]),
    imported_from: described === undefined ? format : 'ova',
    'requirements.cdrom_cloud_init': 'true',
  };
}

/** @returns Undefined: the server's default will do. */
function firmwareOf({ architecture, table, described }: MachineFacts): OvfMachine['firmware'] {
  const hasBios = architecture === 'x86_64' || architecture === 'i686';
  if (described === undefined) return hasBios && table?.hasEfiPartition === false ? 'bios' : undefined;
  // An OVF that states nothing means BIOS, but some producers never state it.
  const needsEfi = table?.hasEfiPartition === true && !table.hasBootCode;
  const firmware = described.firmware ?? (needsEfi ? 'efi' : 'bios');
  return firmware === 'bios' && !hasBios ? 'efi' : firmware;
}

/** What the user should know before the first launch. */
export function notesOf({ table, described }: MachineFacts, properties: Readonly<Record<string, string>>): string[] {
  const further = (described?.disks.length ?? 1) - 1;
  const isWindows = described?.isWindows === true;
  return [
    ...(table === undefined ? ['The disk has no partition table, so it may not boot'] : []),
    ...(properties['defaults.security.csm'] === undefined ? [] : ['Instances of this image boot by BIOS (security.csm=true)']),
    ...(further > 0 ? [`Each instance gets the further disks (${further}) as custom block volumes, which stay when it is deleted`] : []),
    ...(described?.notes ?? []),
    isWindows
      ? 'Windows needs the virtio drivers to find its disk and its NIC. Without them, launch it with "-d root,io.bus=nvme"'
      : `Instances get a cloud-init drive. "incus exec" needs incus-agent in the guest. ${installAgent('NAME')}`,
  ];
}
