import { basename, join } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import { type Fault, invalid } from '@incus/base/fault.js';
import { ifPresent } from '../../../../host/files/if-present.js';
import type { VmSpec } from '../../../spec/instance-spec.js';
import type { Nvram } from '../../../capabilities/nvram.js';
import type { StartingNvram } from '../../../start-stages.js';
import { hasInitialVariables } from '../../../uefi/initial-variables.js';
import { firmwareKind, NVRAM, prepareFirmware } from '../firmware.js';
import { lstat, readFile, readlink, rename, rm, syncPath, writeFile } from '../../../../host/lanes/files.js';
import { damaged, readVariables, withVariables } from './variable-store.js';

/** The size of the flash on ARM, which has the largest. */
const FLASH_BYTES_MAX = 64 * 1024 * 1024;

const withoutUefi = (): Fault => invalid('The instance has no UEFI variables: security.csm or raw.qemu gives it a different firmware');

/** The file that the next start will use. */
async function preparedFile(spec: VmSpec): Promise<string> {
  const firmware = await prepareFirmware(spec);
  if (firmware?.kind !== 'uefi') throw withoutUefi();
  return firmware.nvram;
}

/** The file of a running VM, which must not be replaced. */
async function fileInUse({ volumePath, config }: VmSpec): Promise<string> {
  const target = isTrue(config['security.csm']) ? undefined : await ifPresent(readlink(join(volumePath, NVRAM)));
  if (target === undefined) throw withoutUefi();
  return join(volumePath, basename(target));
}

async function readFlash(path: string): Promise<Buffer> {
  // An imported volume may hold anything under this name.
  const found = await lstat(path);
  if (!found.isFile() || found.size > FLASH_BYTES_MAX) throw damaged('it is not a flash image');
  return readFile(path);
}

/** UEFI variables in the flash image in the instance's volume. */
export const nvramFile: Nvram<VmSpec> = {
  async read(spec, isRunning) {
    return readVariables(await readFlash(await (isRunning ? fileInUse(spec) : preparedFile(spec))));
  },

  async write(spec, variables) {
    const path = await preparedFile(spec);
    const flash = withVariables(await readFlash(path), variables);
    const next = `${path}.new`;
    await rm(next, { force: true });
    try {
      await writeFile(next, flash, { flag: 'wx', mode: 0o600, flush: true });
      await rename(next, path);
    } finally {
      await rm(next, { force: true });
    }
    await syncPath(spec.volumePath);
  },

  async reset(spec) {
    await rm(await preparedFile(spec));
    await preparedFile(spec);
  },
};

/**
 * Follows `volatile.apply_nvram`, before a boot. Release 0.1.0 neither followed nor cleared the key, so a VM without `initial.*` keys
 * may have a stale one, and keeps its boot entries.
 */
export async function renewNvramIfAsked(spec: VmSpec): Promise<void> {
  const { config } = spec;
  if (isTrue(config['volatile.apply_nvram']) && hasInitialVariables(config) && ['secure', 'plain'].includes(firmwareKind(config)))
    await nvramFile.reset(spec);
}

/** @param isResumed Saved or migrated state brings its own flash, and the source may still use the file. So nothing is written. */
export const nvramAtStart = (spec: VmSpec, isResumed: boolean): StartingNvram => ({
  read: () => nvramFile.read(spec, true),
  write: async (variables) => (isResumed ? undefined : nvramFile.write(spec, variables)),
});
