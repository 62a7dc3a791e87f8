/** The configuration of a cluster group: free `user.*` keys, and the CPU model of its VMs for each architecture. */
import { invalid } from '@incus/base/fault.js';

import { ARCHITECTURE_NAMES } from '../values/architecture.js';
import type { ConfigMap } from '../values/config-map.js';
import { quote } from '../values/go-text.js';
import type { KeyTexts } from '../values/key-text.js';

export const cpuKeys = (architecture: string): { readonly baseline: string; readonly flags: string } => ({
  baseline: `instances.vm.cpu.${architecture}.baseline`,
  flags: `instances.vm.cpu.${architecture}.flags`,
});

export const GROUP_CONFIG_TEXTS: KeyTexts = {
  [cpuKeys('ARCHITECTURE').baseline]: [
    "QEMU's CPU model for VMs with `migration.stateful`, such as `kvm64`, `EPYC-v2` or `host`.",
    'on x86_64 the common model of the cluster, else `host`',
  ],
  [cpuKeys('ARCHITECTURE').flags]: [
    'CPU flags to add to the baseline (`avx2`) or to remove from it (`-svm`). `auto` stores those that all members of the group have.',
  ],
};

/** In place of the flags: the server stores those that all members of the group have. */
export const AUTO_FLAGS = 'auto';

/** The entries of a value of `instances.vm.cpu.ARCH.flags`. */
export const cpuFlagsIn = (value: string | undefined): string[] => (value ? value.split(',').map((flag) => flag.trim()) : []);

const MODEL = /^\w[\w.-]*$/;
const FLAG = /^(?:[+-]?\w[\w.-]*|\w[\w.-]*=[\w.-]+)$/;

/** @throws Fault `invalid` */
export function validateGroupConfig(config: Readonly<ConfigMap>): void {
  for (const [key, value] of Object.entries(config)) {
    if (key.startsWith('user.')) continue;
    const [, architecture = '', part] = /^instances\.vm\.cpu\.([^.]+)\.(baseline|flags)$/.exec(key) ?? [];
    const unknown = `Invalid cluster group configuration key ${quote(key)}`;
    if (!ARCHITECTURE_NAMES.includes(architecture)) throw invalid(unknown);
    if (value === '') continue;
    if (part === 'baseline') {
      if (!MODEL.test(value)) throw invalid(`${unknown} value: expected the name of a CPU model, such as kvm64, EPYC-v2 or host`);
    } else if (value === AUTO_FLAGS) {
      if (architecture !== 'x86_64' || config[cpuKeys(architecture).baseline] !== 'kvm64')
        throw invalid('Automatic CPU flags are currently only supported on "x86_64" with the "kvm64" baseline');
    } else if (!cpuFlagsIn(value).every((flag) => FLAG.test(flag) && flag !== AUTO_FLAGS))
      throw invalid(`${unknown} value: expected "auto", or a list of CPU flags such as avx2,-svm`);
  }
}
