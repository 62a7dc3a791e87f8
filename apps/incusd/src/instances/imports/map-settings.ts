/** The keys of an imported instance. */
import { architectureName } from '@incus/api/values/architecture.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { Guest, Sourced } from '@incus/drivers/image/parsers/guest.js';
import type { Report } from '@incus/drivers/image/parsers/report.js';

/** The instance that a mapping fills. */
export interface Mapping {
  readonly guest: Guest;
  readonly report: Report;
  readonly config: Record<string, string>;
  readonly devices: Record<string, Record<string, string>>;
  /** The keys of its profiles. */
  readonly inherited: ConfigMap;
  /** Whether an existing instance has this UUID or MAC address. */
  readonly isTaken: (key: string, value: string) => boolean;
}

const MEMORY_BYTES_MIN = 32 * 1024 ** 2;

export const optionsText = (options: ConfigMap): string =>
  Object.entries(options)
    .map(([key, value]) => `${key}=${value}`)
    .join(' ');

/** Exact, in the largest unit that divides it. */
export function sizeText(bytes: number): string {
  const power = [3, 2, 1].find((one) => bytes % 1024 ** one === 0) ?? 0;
  return `${bytes / 1024 ** power}${['B', 'KiB', 'MiB', 'GiB'][power] ?? ''}`;
}

export const architectureOf = ({ architecture }: Guest): string => architectureName(architecture?.value ?? 'x86_64');

/** Sets a key to false only where a profile would turn it on. */
const flagOf = ({ inherited }: Mapping, key: string, isOn: boolean): ConfigMap =>
  isOn || isTrue(inherited[key]) ? { [key]: String(isOn) } : {};

/** @param needsEfi Decides the firmware if the source states none. Undefined: the disk has not been read. */
export function mapSettings(mapping: Mapping, needsEfi: boolean | undefined): void {
  const { guest, report, config } = mapping;
  const set = <T>(setting: Sourced<T> | undefined, keysOf: (value: T) => ConfigMap): void => {
    if (setting === undefined) return;
    const keys = keysOf(setting.value);
    Object.assign(config, keys);
    report.add(setting.from, 'mapped', optionsText(keys) || 'Needs no key');
    report.sets(...Object.keys(keys));
  };
  const flag = (key: string) => (isOn: boolean) => flagOf(mapping, key, isOn);
  config['image.imported_from'] = guest.format;
  if (guest.notes !== undefined) {
    config['user.notes'] = guest.notes.value;
    report.add(guest.notes.from, 'mapped', 'user.notes, which the guest can read too. The first line is the description');
  }
  if (guest.architecture !== undefined) report.add(guest.architecture.from, 'mapped', `The architecture ${architectureOf(guest)}`);
  set(guest.tags, (tags): ConfigMap => (tags.length === 0 ? {} : { 'user.tags': tags.join(',') }));
  set(guest.isWindows, (isWindows): ConfigMap => (isWindows ? { 'image.os': 'Windows' } : {}));
  set(guest.cpus, (cpus) => ({ 'limits.cpu': String(cpus) }));
  if (guest.memoryBytes !== undefined && guest.memoryBytes.value < MEMORY_BYTES_MIN) {
    config['limits.memory'] = sizeText(MEMORY_BYTES_MIN);
    report.add(guest.memoryBytes.from, 'changed', `limits.memory=${config['limits.memory']}, which is the minimum`);
  } else set(guest.memoryBytes, (bytes) => ({ 'limits.memory': sizeText(Math.ceil(bytes / 1024 ** 2) * 1024 ** 2) }));
  set(guest.autostart, (isOn) => ({ 'boot.autostart': String(isOn) }));
  set(guest.isProtected, flag('security.protection.delete'));
  set(guest.hasNesting, flag('security.nesting'));
  if (guest.isPrivileged?.value !== true) set(guest.isPrivileged, flag('security.privileged'));
  else {
    Object.assign(config, flagOf(mapping, 'security.privileged', false));
    report.add(
      guest.isPrivileged.from,
      'changed',
      'Unprivileged. If it needs more, set security.privileged=true',
      'A privileged container',
    );
  }
  if (guest.type === 'container') return report.add([], 'omitted', 'Set them again with setfacl', 'POSIX ACLs of files, if there are any');
  mapFirmware(mapping, needsEfi);
  report.add(
    [],
    'changed',
    'Names such as ens18 and /dev/disk/by-id/* change. In the guest, use MAC addresses and the UUIDs of file systems',
    'PCI addresses and serial numbers',
  );
  if (guest.uuid !== undefined && mapping.isTaken('volatile.uuid', guest.uuid.value))
    report.add(guest.uuid.from, 'changed', 'A new UUID, because an instance already has this one');
  else set(guest.uuid, (uuid) => ({ 'volatile.uuid': uuid }));
}

function mapFirmware(mapping: Mapping, needsEfi: boolean | undefined): void {
  const { guest, report, config, devices } = mapping;
  const { firmware, uefiVariables, tpm } = guest;
  const stated = firmware?.value ?? (needsEfi === true ? 'efi' : 'bios');
  const kind = stated === 'bios' && architectureOf(guest) !== 'x86_64' ? 'efi' : stated;
  const keys = { ...flagOf(mapping, 'security.csm', kind === 'bios'), 'security.secureboot': String(kind === 'secure-boot') };
  Object.assign(config, keys);
  const unless = firmware === undefined && needsEfi === undefined ? ', or UEFI if the disk boots only with that' : '';
  report.add(firmware?.from ?? [], 'mapped', `${optionsText(keys)}${unless}`, 'The default firmware');
  report.sets(...Object.keys(keys));
  if (uefiVariables !== undefined) report.add(uefiVariables.from, 'mapped', 'The UEFI variables, with boot entries and keys');
  else if (kind !== 'bios')
    report.add([], 'changed', 'New ones. The first start finds the boot loader on the EFI partition', 'UEFI variables');
  if (tpm === undefined) return;
  devices['tpm'] = { type: 'tpm' };
  if (tpm.value !== '')
    report.add(tpm.from, 'mapped', 'The device tpm, with its state. New hardware may still need the recovery key of BitLocker');
  else report.add(tpm.from, 'changed', 'The device tpm, with new keys. Have the recovery key of an encrypted disk ready');
  report.sets('tpm');
}
