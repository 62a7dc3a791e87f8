import { release } from 'node:os';
import { gunzipSync } from 'node:zlib';
import { ok, type Outcome, warning } from './host-check.js';
import { ifInstalled, ifPresent } from '../files/if-present.js';
import { run } from '../programs/process.js';
import { existsSync } from '../lanes/blocking.js';
import { readFile } from '../lanes/files.js';

/** A kernel module, its option in the kernel's configuration, and what needs it. */
export type KernelModule = readonly [name: string, option: string, purpose: string];

/** Whether the kernel has a module or can load it. Nothing is loaded. */
export async function hasModule(name: string, option: string): Promise<boolean> {
  if (existsSync(`/sys/module/${name}`)) return true;
  if ((await ifInstalled(run(['modprobe', '--dry-run', '--quiet', '--use-blacklist', name])))?.exitCode === 0) return true;
  // Built-in modules without parameters show up nowhere else on a host without /lib/modules.
  const config = await ifPresent(readFile('/proc/config.gz'));
  return config !== undefined && gunzipSync(config).includes(`\nCONFIG_${option}=y\n`);
}

/** What to do about modules that the kernel cannot load. */
export const moduleAdvice = (): string =>
  existsSync(`/lib/modules/${release()}`)
    ? `Install the remaining modules of Linux ${release()}; Ubuntu has them in "linux-modules-extra-${release()}"`
    : `/lib/modules/${release()} is missing. Reboot if the kernel was upgraded, or install its modules`;

export async function probeModules(modules: readonly KernelModule[], lacking = warning): Promise<Outcome> {
  const found = await Promise.all(modules.map(([name, option]) => hasModule(name, option)));
  const missing = modules.filter((_module, index) => found[index] !== true);
  if (missing.length === 0) return ok(modules.map(([name]) => name).join(', '));
  return lacking(`The kernel lacks ${missing.map(([name, , purpose]) => `${name} (${purpose})`).join(', ')}`, moduleAdvice());
}
