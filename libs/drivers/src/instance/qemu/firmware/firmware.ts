import { basename, join } from 'node:path';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { VENDOR_GUIDS } from '@incus/api/instances/uefi-guids.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { ifPresent } from '../../../host/files/if-present.js';
import { installAdvice } from '../../../host/programs/packages.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { UefiVariable } from '../../spec/uefi-variable.js';
import { initialVariables, withInitial } from '../../uefi/initial-variables.js';
import { importedBootEntry } from './boot-entry.js';
import {
  findBios,
  type FirmwareBuild,
  firmwareBuilds,
  firmwarePackage,
  type FirmwarePlaces,
  isNamedPlain,
  isNamedWithKeys,
} from './firmware-builds.js';
import { readVariables, withVariables } from './nvram/variable-store.js';
import { bringsFirmware, rawArguments } from '../options/raw-options.js';
import { constants, copyFile, lstat, open, readFile, readlink, rename, rm, symlink, writeFile } from '../../../host/lanes/files.js';
import { IMPORTED_UEFI_STORE } from '../../../image/foreign/imported-guest.js';

/** What a VM runs before its disk. `nvram` keeps the settings of UEFI. */
export type Firmware =
  { readonly kind: 'uefi'; readonly code: string; readonly nvram: string } | { readonly kind: 'bios'; readonly code: string };

type Spec = Pick<VmSpec, 'architecture' | 'config' | 'volumePath'>;

/** A variable store in a VM's volume. */
interface Store {
  readonly name: string;
  readonly path: string;
  readonly bytes: number;
}

/** In the instance's volume: a link to its settings, whose name says to which firmware they belong. */
export const NVRAM = 'qemu.nvram';

/** The variables are at the start of a flash image, which has 64 MiB on arm64. */
const VARIABLES_BYTES_MAX = 1028 * 1024;

/** Which firmware a configuration asks for. `own`: `raw.qemu` names a kernel or a firmware. */
export function firmwareKind(config: Spec['config']): 'own' | 'bios' | 'secure' | 'plain' {
  const words = rawArguments(config['raw.qemu']);
  if (bringsFirmware(words) || bringsFlash(words, config['raw.qemu.conf'] ?? '')) return 'own';
  if (isTrue(config['security.csm'])) return 'bios';
  return isFalse(config['security.secureboot']) ? 'plain' : 'secure';
}

/** Whether `raw.qemu` fills the first flash unit, which holds the code. If `raw.qemu.conf` edits the daemon's two drives, that decides. */
function bringsFlash(words: readonly string[], conf: string): boolean {
  const isCode = (word: string): boolean =>
    word === '-pflash' || /(^|,)pflash0=/.test(word) || (/(^|,)if=pflash\b/.test(word) && !/(^|,)(unit|index)=1\b/.test(word));
  return !/\[\s*drive\s*\]/.test(conf) && words.some(isCode);
}

/**
 * Chooses the firmware, and gives the VM a variable store that matches it: a new one if it has none or `security.secureboot` has changed.
 * @returns Undefined for an instance that brings its own with `raw.qemu`.
 */
export async function prepareFirmware({ architecture, config, volumePath }: Spec, places?: FirmwarePlaces): Promise<Firmware | undefined> {
  const kind = firmwareKind(config);
  if (kind === 'own') return undefined;
  if (kind === 'bios') return { kind, code: biosFor(config, places) };
  const builds = firmwareBuilds(architecture, kind === 'secure', places);
  const [best] = builds;
  if (best === undefined) {
    const [what, other] = kind === 'secure' ? [' with Secure Boot', ', or set security.secureboot=false'] : ['', ''];
    throw invalid(`UEFI firmware${what} is missing. ${installAdvice(firmwarePackage(architecture))}${other}`);
  }
  const store = await storeIn(volumePath);
  const fitting = builds.filter(({ templateBytes }) => templateBytes === store?.bytes);
  const own = fitting.find(({ template }) => basename(template) === store?.name);
  if (own !== undefined && store !== undefined) return { kind: 'uefi', code: own.code, nvram: store.path };
  const isImported = store?.name === IMPORTED_UEFI_STORE;
  // The keys are in the store: with that of the other mode, a change of `security.secureboot` would do nothing.
  const isOutdated =
    store !== undefined &&
    (kind === 'secure'
      ? best.hasKeys && (isImported || isNamedPlain(architecture, store.name)) && !(await hasPlatformKey(store.path))
      : isNamedWithKeys(store.name));
  const build = (isOutdated ? undefined : fitting[0]) ?? best;
  const nvram = join(volumePath, basename(build.template));
  await (isOutdated || store === undefined
    ? writeNewStore(nvram, build, { architecture, config, volumePath })
    : writeStore(nvram, build, store));
  if (isImported && kind === 'plain') await removePlatformKey(nvram);
  // In one step: without the link, the next start would write a blank store.
  const link = join(volumePath, `${NVRAM}.new`);
  await rm(link, { force: true });
  await symlink(basename(nvram), link);
  await rename(link, join(volumePath, NVRAM));
  // Stores of other builds stay: LXD chooses its firmware by their names, if it gets the VM back.
  if (isOutdated && store.path !== nvram) await rm(store.path, { force: true });
  return { kind: 'uefi', code: build.code, nvram };
}

function biosFor(config: Spec['config'], places: FirmwarePlaces | undefined): string {
  if (!isFalse(config['security.secureboot']))
    throw invalid("Secure boot can't be enabled while CSM is turned on. Please set security.secureboot=false on the instance");
  const code = findBios(places);
  if (code === undefined) throw invalid(`security.csm needs SeaBIOS. ${installAdvice('seabios')}`);
  return code;
}

/** Old versions of LXD keep the store under the name of the link. */
async function storeIn(volumePath: string): Promise<Store | undefined> {
  const link = join(volumePath, NVRAM);
  const name = (await ifPresent(lstat(link)))?.isSymbolicLink() === true ? basename(await readlink(link)) : NVRAM;
  const path = join(volumePath, name);
  const found = await ifPresent(lstat(path));
  // A volume that came from elsewhere may hold links: QEMU opens what it finds with the rights of root.
  return found?.isFile() === true ? { name, path, bytes: found.size } : undefined;
}

/** The firmware's defaults, with the variables of the `initial.*` keys and the boot entry of an imported guest. */
async function writeNewStore(path: string, build: FirmwareBuild, spec: Spec): Promise<void> {
  const [wanted, entry] = [initialVariables(spec.config), await importedBootEntry(spec)];
  const initial = [...entry, ...wanted];
  if (initial.length === 0) return writeStore(path, build, undefined);
  const template = await readFile(build.template);
  const defaults = unlessInvalid(() => readVariables(template));
  if (defaults === undefined && wanted.length === 0) return writeStore(path, build, undefined);
  if (defaults === undefined) throw invalid(`The initial.* keys cannot be applied: the variable store ${build.template} is not formatted`);
  const next = `${path}.new`;
  await rm(next, { force: true });
  await writeFile(next, withVariables(template, withInitial(defaults, initial)), { flag: 'wx', mode: 0o600, flush: true });
  await rename(next, path);
}

/** @param earlier Its variables are kept, because systems without a boot loader at the default path boot only with their entries. */
async function writeStore(path: string, build: FirmwareBuild, earlier: Store | undefined): Promise<void> {
  const next = `${path}.new`;
  await rm(next, { force: true });
  const fits = earlier?.bytes === build.templateBytes;
  const variables = earlier === undefined || fits ? undefined : await variablesIn(earlier.path);
  const template = variables === undefined ? undefined : await readFile(build.template);
  const converted = template === undefined ? undefined : unlessInvalid(() => withVariables(template, variables ?? []));
  if (converted !== undefined) await writeFile(next, converted, { flag: 'wx', mode: 0o600 });
  else await copyFile(fits ? earlier.path : build.template, next, constants.COPYFILE_EXCL);
  if (earlier?.path === path) await rename(path, `${path}.old`);
  await rename(next, path);
}

const isPlatformKey = ({ guid, name }: UefiVariable): boolean => name === 'PK' && guid === VENDOR_GUIDS.EFI_GLOBAL_VARIABLE;

/** Turns Secure Boot off, and keeps the boot entries. */
async function removePlatformKey(path: string): Promise<void> {
  const variables = (await variablesIn(path)) ?? [];
  const others = variables.filter((variable) => !isPlatformKey(variable));
  if (others.length < variables.length) await writeFile(path, withVariables(await readFile(path), others), { flush: true });
}

/** For a store that is blank, damaged or too small. */
function unlessInvalid<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if (error instanceof Fault && error.kind === 'invalid') return undefined;
    throw error;
  }
}

async function variablesIn(path: string): Promise<UefiVariable[] | undefined> {
  const file = await open(path);
  try {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(VARIABLES_BYTES_MAX), 0, VARIABLES_BYTES_MAX, 0);
    return unlessInvalid(() => readVariables(buffer.subarray(0, bytesRead)));
  } finally {
    await file.close();
  }
}

/** Whether a variable store enforces Secure Boot. Without a platform key the firmware is in setup mode. */
export const hasPlatformKey = async (path: string): Promise<boolean> => (await variablesIn(path))?.some(isPlatformKey) === true;

/** Whether a VM asks for Secure Boot, and its firmware verifies nothing. */
export async function lacksSecureBootKeys({ config, volumePath }: Spec): Promise<boolean> {
  const store = firmwareKind(config) === 'secure' ? await storeIn(volumePath) : undefined;
  return store !== undefined && !(await hasPlatformKey(store.path));
}
