import { constants } from 'node:fs';
import { copyFile, lstat, readlink, rename, rm, stat, symlink } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { isFalse, isTrue } from '@incus/api/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { ifPresent, isPresent } from '../../host/if-present.js';
import type { InstanceSpec } from '../driver.js';
import { bringsFirmware, rawArguments } from './raw-options.js';

/** What a machine runs before its disk. `nvram` keeps the settings of UEFI. */
export type Firmware =
  | { readonly kind: 'uefi'; readonly code: string; readonly nvram: string }
  | { readonly kind: 'bios'; readonly code: string };

interface Pair {
  readonly code: string;
  /** What an instance's settings begin as. */
  readonly settings: string;
}

const pair = (folder: string, code: string, settings: string): Pair => ({ code: join(folder, code), settings: join(folder, settings) });

/** As distributions name them, the best first. Debian has the first of each. */
const PAIRS: Readonly<Record<string, { readonly plain: readonly Pair[]; readonly secure: readonly Pair[] }>> = {
  x86_64: {
    plain: [
      pair('/usr/share/OVMF', 'OVMF_CODE_4M.fd', 'OVMF_VARS_4M.fd'),
      pair('/usr/share/OVMF', 'OVMF_CODE.fd', 'OVMF_VARS.fd'),
      pair('/usr/share/edk2/x64', 'OVMF_CODE.4m.fd', 'OVMF_VARS.4m.fd'),
      pair('/usr/share/qemu', 'edk2-x86_64-code.fd', 'edk2-i386-vars.fd'),
    ],
    secure: [
      pair('/usr/share/OVMF', 'OVMF_CODE_4M.ms.fd', 'OVMF_VARS_4M.ms.fd'),
      pair('/usr/share/OVMF', 'OVMF_CODE.secboot.fd', 'OVMF_VARS.secboot.fd'),
      pair('/usr/share/OVMF', 'OVMF_CODE.ms.fd', 'OVMF_VARS.ms.fd'),
      pair('/usr/share/qemu', 'edk2-x86_64-secure-code.fd', 'edk2-i386-vars.fd'),
    ],
  },
  aarch64: {
    plain: [pair('/usr/share/AAVMF', 'AAVMF_CODE.fd', 'AAVMF_VARS.fd')],
    secure: [pair('/usr/share/AAVMF', 'AAVMF_CODE.ms.fd', 'AAVMF_VARS.ms.fd')],
  },
};

const BIOS = ['/usr/share/seabios/bios-256k.bin', '/usr/share/qemu/bios-256k.bin'];

/** In the instance's volume: a link to its settings, whose name says to which firmware they belong. */
export const NVRAM = 'qemu.nvram';

async function firstThatExists<T>(candidates: readonly T[], filesOf: (candidate: T) => readonly string[]): Promise<T | undefined> {
  for (const candidate of candidates) if ((await Promise.all(filesOf(candidate).map(isPresent))).every(Boolean)) return candidate;
  return undefined;
}

/** The packages that are missing for virtual machines of this architecture, in Debian's words. */
export async function missingFirmware(architecture: string): Promise<string | undefined> {
  const found = await firstThatExists(PAIRS[architecture]?.plain ?? [], ({ code, settings }) => [code, settings]);
  if (found !== undefined) return undefined;
  return architecture === 'aarch64' ? 'qemu-efi-aarch64' : 'ovmf';
}

/**
 * Chooses firmware and gives the instance settings for it, new ones where it had none or `security.secureboot` has changed since.
 * @returns Undefined for an instance that brings its own with `raw.qemu`.
 */
export async function prepareFirmware(spec: Pick<InstanceSpec, 'architecture' | 'config' | 'volumePath'>): Promise<Firmware | undefined> {
  const { architecture, config, volumePath } = spec;
  if (bringsFirmware(rawArguments(config['raw.qemu']))) return undefined;
  const isSecure = !isFalse(config['security.secureboot']);
  if (isTrue(config['security.csm'])) {
    if (isSecure)
      throw new Fault(
        'invalid',
        "Secure boot can't be enabled while CSM is turned on. Please set security.secureboot=false on the instance",
      );
    const code = await firstThatExists(BIOS, (path) => [path]);
    if (code === undefined) throw new Fault('invalid', 'security.csm needs SeaBIOS: install the package "seabios"');
    return { kind: 'bios', code };
  }
  const pairs = PAIRS[architecture]?.[isSecure ? 'secure' : 'plain'] ?? [];
  const link = join(volumePath, NVRAM);
  const present = (await ifPresent(lstat(link)))?.isSymbolicLink() === true ? await readlink(link) : undefined;
  const known = pairs.find(({ settings }) => present !== undefined && basename(settings) === basename(present));
  const kept = join(volumePath, basename(known?.settings ?? ''));
  // A volume that came from elsewhere may hold links: QEMU opens what it finds with the rights of root.
  const isPlain = known !== undefined && (await ifPresent(lstat(kept)))?.isFile() === true;
  if (isPlain && (await isPresent(known.code))) return { kind: 'uefi', code: known.code, nvram: kept };
  const isOfOtherBuild = known === undefined && !isOfOtherMode(architecture, isSecure, present);
  const left = isOfOtherBuild ? await settingsOfOtherBuild(volumePath, present, pairs) : undefined;
  const chosen = await firstThatExists(left === undefined ? pairs : [left.pair], ({ code, settings }) => [code, settings]);
  if (chosen === undefined) {
    const what = isSecure ? 'UEFI firmware with Secure Boot' : 'UEFI firmware';
    throw new Fault('invalid', `${what} is missing: install the package "${architecture === 'aarch64' ? 'qemu-efi-aarch64' : 'ovmf'}"`);
  }
  const nvram = join(volumePath, basename(chosen.settings));
  await rm(`${nvram}.new`, { force: true });
  await copyFile(left?.path ?? chosen.settings, `${nvram}.new`, constants.COPYFILE_EXCL);
  await rename(`${nvram}.new`, nvram);
  // Files of other builds stay: LXD chooses its firmware by their names, if it gets the machine back.
  if (present !== undefined && basename(present) !== basename(nvram) && !isOfOtherBuild)
    await rm(join(volumePath, basename(present)), { force: true });
  await rm(link, { force: true });
  await symlink(basename(nvram), link);
  return { kind: 'uefi', code: chosen.code, nvram };
}

/** The keys of Secure Boot are in the settings: with those of the other mode, a change of `security.secureboot` would do nothing. */
const isOfOtherMode = (architecture: string, isSecure: boolean, linked = ''): boolean =>
  (PAIRS[architecture]?.[isSecure ? 'plain' : 'secure'] ?? []).some(({ settings }) => basename(settings) === basename(linked));

/**
 * Settings that the firmware of another distribution or of LXD's snap has left, under a name of its own or under that of the link.
 * Systems without the usual path of a boot loader start only with them. Those of one size have one format.
 */
async function settingsOfOtherBuild(
  volumePath: string,
  linked: string | undefined,
  pairs: readonly Pair[],
): Promise<{ readonly path: string; readonly pair: Pair } | undefined> {
  const path = join(volumePath, basename(linked ?? NVRAM));
  const found = await ifPresent(lstat(path));
  if (found?.isFile() !== true) return undefined;
  for (const one of pairs)
    if ((await isPresent(one.code)) && (await isPresent(one.settings)) && (await stat(one.settings)).size === found.size)
      return { path, pair: one };
  return undefined;
}
