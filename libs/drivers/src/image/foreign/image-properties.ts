/** The properties of an image that is made of a foreign disk. */
import { installAgent } from './imported-guest.js';
import type { PartitionTable } from '../disks/partition-table.js';
import type { Guest } from '../parsers/guest.js';
import { Report } from '../parsers/report.js';

export interface MachineFacts {
  readonly format: string;
  readonly architecture: string;
  readonly table: PartitionTable | undefined;
  readonly described: Guest | undefined;
}

const MIB = 1024 ** 2;

const FIRMWARE_DEFAULTS = {
  bios: { 'defaults.security.csm': 'true', 'defaults.security.secureboot': 'false' },
  efi: { 'defaults.security.secureboot': 'false' },
  'secure-boot': { 'defaults.security.secureboot': 'true' },
} as const;

export function propertiesOf(facts: MachineFacts): Record<string, string> {
  const { described, format } = facts;
  const [name, isWindows] = [described?.name?.value ?? '', described?.isWindows?.value === true];
  const [cpus, memoryBytes] = [described?.cpus?.value, described?.memoryBytes?.value];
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
function firmwareOf({ architecture, table, described }: MachineFacts): keyof typeof FIRMWARE_DEFAULTS | undefined {
  const hasBios = architecture === 'x86_64' || architecture === 'i686';
  if (described === undefined) return hasBios && table?.hasEfiPartition === false ? 'bios' : undefined;
  // An OVF that states nothing means BIOS, but some producers never state it.
  const needsEfi = table?.hasEfiPartition === true && !table.hasBootCode;
  const firmware = described.firmware?.value ?? (needsEfi ? 'efi' : 'bios');
  return firmware === 'bios' && !hasBios ? 'efi' : firmware;
}

/** What the user should know before the first launch. */
export function notesOf({ table, described }: MachineFacts, properties: Readonly<Record<string, string>>): string[] {
  const further = (described?.disks.length ?? 1) - 1;
  const isWindows = described?.isWindows?.value === true;
  return [
    ...(table === undefined ? ['The disk has no partition table, so it may not boot'] : []),
    ...(properties['defaults.security.csm'] === undefined ? [] : ['Instances of this image boot by BIOS (security.csm=true)']),
    ...(further > 0 ? [`Each instance gets the further disks (${further}) as custom block volumes, which stay when it is deleted`] : []),
    ...(described === undefined ? [] : leftOut(described)),
    isWindows
      ? 'Windows needs the virtio drivers to find its disk and its NIC. Without them, launch it with "-d root,io.bus=sata -d eth0,io.bus=e1000e"'
      : `Instances get a cloud-init drive. "incus exec" needs incus-agent in the guest. ${installAgent('NAME')}`,
  ];
}

const NOTES_MAX = 40;

/** An image has less of a VM than an imported instance has. */
function leftOut(guest: Guest): string[] {
  const report = new Report(guest);
  const { name, isWindows, cpus, memoryBytes, firmware, bootOrder, disks, nics, tpm } = guest;
  report.add(
    [name, isWindows, cpus, memoryBytes, firmware, bootOrder, ...disks].flatMap((part) => part?.from ?? []),
    'mapped',
    '',
  );
  for (const nic of nics) report.add(nic.from, 'omitted', 'Instances get the NICs of their profiles, with new MAC addresses');
  if (tpm !== undefined)
    report.add(tpm.from, 'omitted', 'The keys of a TPM are not in an OVA. Add a new one with "incus config device add NAME tpm tpm"');
  const notes = report
    .finish()
    .flatMap(({ source, outcome, result }) => (outcome === 'omitted' ? [`Left out: ${source.replaceAll('\n', '; ')}. ${result}`] : []));
  if (notes.length === 0) return [];
  const rest = notes.length > NOTES_MAX ? [`Left out: ${notes.length - NOTES_MAX} more`] : [];
  return [...notes.slice(0, NOTES_MAX), ...rest, '"incus import" makes one instance of the whole VM, and with --dry-run lists every item'];
}
