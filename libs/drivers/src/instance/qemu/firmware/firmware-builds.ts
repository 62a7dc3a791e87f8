/** The firmware that this host has. Synchronous, because a start looks at dozens of paths that the kernel has cached. */
import { delimiter, join, resolve } from 'node:path';
import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';
import { existsSync, readdirSync, readFileSync, statSync } from '../../../host/lanes/blocking.js';

/** UEFI code, and the template of its variable store. */
export interface FirmwareBuild {
  readonly code: string;
  readonly template: string;
  /** Stores of the same size have the same layout. */
  readonly templateBytes: number;
  /** The template has keys enrolled. Without them Secure Boot is in setup mode and verifies nothing. */
  readonly hasKeys: boolean;
}

/** Where firmware is looked for. */
export interface FirmwarePlaces {
  /** Prefix of the system's directories. */
  readonly root: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

const THIS_HOST: FirmwarePlaces = { root: '/', environment: process.env };

type Names = readonly (readonly [code: string, template: string])[];

/** The best first: Debian and Ubuntu, Fedora, Arch, openSUSE, QEMU's own files, and the packages of Incus and LXD. */
const LAYOUTS: Readonly<Record<string, { readonly directories: readonly string[]; readonly plain: Names; readonly secure: Names }>> = {
  x86_64: {
    directories: ['OVMF', 'edk2/ovmf', 'edk2/x64', 'OVMF/x64', 'qemu'],
    plain: [
      ['OVMF_CODE_4M.fd', 'OVMF_VARS_4M.fd'],
      ['OVMF_CODE.4m.fd', 'OVMF_VARS.4m.fd'],
      ['OVMF_CODE.4MB.fd', 'OVMF_VARS.4MB.fd'],
      ['OVMF_CODE_4M.secboot.fd', 'OVMF_VARS_4M.fd'],
      ['OVMF_CODE.fd', 'OVMF_VARS.fd'],
      ['OVMF_CODE.2MB.fd', 'OVMF_VARS.2MB.fd'],
      ['ovmf-x86_64-4m-code.bin', 'ovmf-x86_64-4m-vars.bin'],
      ['ovmf-x86_64-code.bin', 'ovmf-x86_64-vars.bin'],
      ['edk2-x86_64-code.fd', 'edk2-i386-vars.fd'],
    ],
    secure: [
      ['OVMF_CODE_4M.ms.fd', 'OVMF_VARS_4M.ms.fd'],
      ['OVMF_CODE_4M.secboot.fd', 'OVMF_VARS_4M.secboot.fd'],
      ['OVMF_CODE.4MB.fd', 'OVMF_VARS.4MB.ms.fd'],
      ['OVMF_CODE.secboot.fd', 'OVMF_VARS.secboot.fd'],
      ['OVMF_CODE.ms.fd', 'OVMF_VARS.ms.fd'],
      ['OVMF_CODE.2MB.fd', 'OVMF_VARS.2MB.ms.fd'],
      ['OVMF_CODE.fd', 'OVMF_VARS.ms.fd'],
      ['ovmf-x86_64-ms-4m-code.bin', 'ovmf-x86_64-ms-4m-vars.bin'],
      ['ovmf-x86_64-smm-ms-code.bin', 'ovmf-x86_64-smm-ms-vars.bin'],
      ['ovmf-x86_64-ms-code.bin', 'ovmf-x86_64-ms-vars.bin'],
      ['OVMF_CODE.secboot.4m.fd', 'OVMF_VARS.4m.fd'],
      ['OVMF_CODE.secure.4m.fd', 'OVMF_VARS.4m.fd'],
      ['OVMF_CODE.secboot.fd', 'OVMF_VARS.fd'],
      ['OVMF_CODE.secure.fd', 'OVMF_VARS.fd'],
      ['edk2-x86_64-secure-code.fd', 'edk2-i386-vars.fd'],
    ],
  },
  aarch64: {
    directories: ['AAVMF', 'edk2/aarch64', 'qemu'],
    plain: [
      ['AAVMF_CODE.fd', 'AAVMF_VARS.fd'],
      ['QEMU_EFI-pflash.raw', 'vars-template-pflash.raw'],
      ['aavmf-aarch64-code.bin', 'aavmf-aarch64-vars.bin'],
      ['edk2-aarch64-code.fd', 'edk2-arm-vars.fd'],
      ['OVMF_CODE.4MB.fd', 'OVMF_VARS.4MB.fd'],
      ['OVMF_CODE.fd', 'OVMF_VARS.fd'],
    ],
    secure: [
      ['AAVMF_CODE.ms.fd', 'AAVMF_VARS.ms.fd'],
      ['aavmf-aarch64-ms-code.bin', 'aavmf-aarch64-ms-vars.bin'],
      ['OVMF_CODE.4MB.fd', 'OVMF_VARS.4MB.ms.fd'],
      ['OVMF_CODE.fd', 'OVMF_VARS.ms.fd'],
    ],
  },
};

const BIOS = { directories: ['seabios', 'qemu', 'OVMF'], names: ['bios-256k.bin', 'seabios.bin', 'bios.bin'] };

/** The Debian package with UEFI firmware. */
export const firmwarePackage = (architecture: string): string => (architecture === 'aarch64' ? 'qemu-efi-aarch64' : 'ovmf');

/** Whether a variable store is named like a template with enrolled keys. */
export const isNamedWithKeys = (name: string): boolean => /vars/i.test(name) && /[.-](ms|secboot)[.-]/.test(name);

/** Whether a variable store is named like a template without keys. */
export const isNamedPlain = (architecture: string, name: string): boolean =>
  LAYOUTS[architecture]?.plain.some(([, template]) => template === name) === true;

/** The directories with the operator's own firmware. LXD's variables may name directories that are gone with its snap. */
function ownDirectories({ environment }: FirmwarePlaces): string[] {
  const own = environment['INCUS_EDK2_PATH'] ?? '';
  if (own !== '' && !existsSync(own)) throw invalid(`INCUS_EDK2_PATH is set to "${own}", which does not exist`);
  const ofLxd = ['LXD_QEMU_FW_PATH', 'LXD_OVMF_PATH'].flatMap((name) => (environment[name] ?? '').split(delimiter));
  return [own, ...ofLxd].filter((path) => path !== '').map((path) => resolve(path));
}

const systemDirectories = ({ root }: FirmwarePlaces, names: readonly string[]): string[] =>
  names.map((name) => join(root, 'usr/share', name)).filter((path) => existsSync(path));

function buildAt(code: string, template: string, hasKeys: boolean): FirmwareBuild[] {
  const found = existsSync(code) ? statSync(template, { throwIfNoEntry: false }) : undefined;
  return found === undefined ? [] : [{ code, template, templateBytes: found.size, hasKeys }];
}

/**
 * The installed builds with or without Secure Boot, the best first: the operator's own, then the distribution's.
 * @throws Fault `invalid` if `INCUS_EDK2_PATH` is wrong
 */
export function firmwareBuilds(architecture: string, isSecure: boolean, places = THIS_HOST): FirmwareBuild[] {
  const layout = LAYOUTS[architecture];
  if (layout === undefined) return [];
  const buildsIn = (directories: readonly string[]): FirmwareBuild[] =>
    directories.flatMap((directory) =>
      layout[isSecure ? 'secure' : 'plain'].flatMap(([code, template]) =>
        buildAt(join(directory, code), join(directory, template), isNamedWithKeys(template)),
      ),
    );
  const system = [...buildsIn(systemDirectories(places, layout.directories)), ...describedBuilds(architecture, isSecure, places)];
  // A template without keys is only the last resort for Secure Boot.
  return [buildsIn(ownDirectories(places)), system].flatMap((builds) =>
    builds.some(({ hasKeys }) => hasKeys) ? builds.filter(({ hasKeys }) => hasKeys) : builds,
  );
}

const RawFile = z.object({ filename: z.string(), format: z.literal('raw') });

/** The part of QEMU's `firmware.json` schema that describes raw UEFI flash images with a separate variable store. */
const Descriptor = z.object({
  'interface-types': z.array(z.string()).refine((types) => types.includes('uefi')),
  mapping: z.object({ device: z.literal('flash'), executable: RawFile, 'nvram-template': RawFile }),
  targets: z.array(z.object({ architecture: z.string(), machines: z.array(z.string()) })),
  features: z.array(z.string()),
});

/** The builds that packages describe for QEMU, under whatever names. */
function describedBuilds(architecture: string, isSecure: boolean, { root }: FirmwarePlaces): FirmwareBuild[] {
  const paths = new Map<string, string>();
  // A file in /etc replaces the one of the same name, and an empty one hides it.
  for (const directory of ['usr/share/qemu/firmware', 'etc/qemu/firmware'].map((path) => join(root, path)))
    for (const name of existsSync(directory) ? readdirSync(directory) : []) paths.set(name, join(directory, name));
  return [...paths.keys()].toSorted().flatMap((name) => {
    const { mapping, targets = [], features = [] } = readDescriptor(paths.get(name) ?? '') ?? {};
    const fits = targets.some((target) => target.architecture === architecture && target.machines.some((type) => /q35|^virt/.test(type)));
    if (mapping === undefined || !fits || features.includes('secure-boot') !== isSecure) return [];
    const hasKeys = features.includes('enrolled-keys');
    return buildAt(join(root, mapping.executable.filename), join(root, mapping['nvram-template'].filename), hasKeys);
  });
}

function readDescriptor(path: string): z.infer<typeof Descriptor> | undefined {
  try {
    return Descriptor.safeParse(JSON.parse(readFileSync(path, 'utf8'))).data;
  } catch {
    // An empty or broken file of a different package must not keep VMs from starting.
    return undefined;
  }
}

/** SeaBIOS, for `security.csm`. */
export const findBios = (places = THIS_HOST): string | undefined =>
  [...ownDirectories(places), ...systemDirectories(places, BIOS.directories)]
    .flatMap((directory) => BIOS.names.map((name) => join(directory, name)))
    .find((path) => existsSync(path));
