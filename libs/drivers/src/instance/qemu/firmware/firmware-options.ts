/**
 * Operators see the firmware as stock Incus has it: two `[drive]` sections, which `raw.qemu.conf` and scriptlets can change. Drives
 * that they leave alone become named block nodes afterwards, which a VM needs to move its UEFI variables while it runs.
 */
import type { Firmware } from './firmware.js';
import { entriesOf, type Option, optionsIn, withEntries } from '../options/option-entries.js';
import { json, listed, type Words } from '../options/qemu-options.js';

const NODES = ['qemu_firmware', 'qemu_nvram'] as const;

const flashOf = (firmware: Firmware & { readonly kind: 'uefi' }): readonly Readonly<Record<string, string>>[] => [
  { file: firmware.code, if: 'pflash', format: 'raw', unit: '0', readonly: 'on' },
  { file: firmware.nvram, if: 'pflash', format: 'raw', unit: '1' },
];

export function firmwareWords(firmware: Firmware | undefined): Words {
  if (firmware === undefined) return [];
  if (firmware.kind === 'bios') return ['-bios', firmware.code];
  return flashOf(firmware).flatMap((drive) => listed('-drive', '', drive));
}

/** @param words After all changes of the operator. */
export function withFirmwareNodes(words: Words, firmware: Firmware | undefined): Words {
  if (firmware?.kind !== 'uefi') return words;
  const flash = flashOf(firmware);
  const unitOf = (option: Option): number => {
    if (option[0] !== '-drive') return -1;
    const entries = entriesOf(option);
    return flash.findIndex((drive) => Object.entries(drive).every(([key, value]) => entries.get(key) === value));
  };
  const options = optionsIn(words);
  const units = options.map(unitOf).filter((unit) => unit >= 0);
  const machine = options.find(([name]) => name === '-machine');
  return options.flatMap((option): Words => {
    if (option === machine) return withEntries(option, new Map(units.map((unit) => [`pflash${unit}`, NODES[unit] ?? ''])));
    const unit = machine === undefined ? -1 : unitOf(option);
    if (unit < 0) return option;
    return json('-blockdev', { driver: 'file', 'node-name': NODES[unit], filename: flash[unit]?.['file'], 'read-only': unit === 0 });
  });
}
