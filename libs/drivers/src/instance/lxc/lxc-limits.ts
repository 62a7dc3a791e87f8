import { parseCpuShare, parseMemoryLimit, parseProcessesLimit, parseSwapLimit } from '@incus/api/instances/instance-limits.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { invalid } from '@incus/base/fault.js';
import type { CgroupLayout } from '../../host/kernel/cgroup.js';

/** One value of one cgroup file. */
export interface CgroupSetting {
  readonly controller: string;
  readonly file: string;
  readonly value: string;
  /** The value lifts a limit, so a kernel without the file needs no write. */
  readonly isLifting?: true;
}

export interface LimitHost {
  readonly cgroups: Pick<CgroupLayout, 'controllers' | 'swapAccounting' | 'diskWeights'>;
  readonly memoryBytes: number;
}

type Config = Readonly<Record<string, string>>;

const isFalse = (value: string | undefined): boolean => /^(false|0|no|off)$/i.test(value ?? '');

/**
 * Turns the `limits.*` keys into cgroup values for this host. As in Incus, limits without a controller are left out. Order matters: a
 * memory limit comes before the limit that includes swap.
 * @throws Fault `invalid` for values that do not parse.
 */
export function cgroupSettings(config: Config, host: LimitHost): CgroupSetting[] {
  return [memorySettings, cpuSettings, diskSettings, processSettings, hugePageSettings].flatMap((settings) => settings(config, host));
}

function memorySettings(config: Config, host: LimitHost): CgroupSetting[] {
  const version = host.cgroups.controllers.get('memory')?.version;
  if (version === undefined) return [];
  const setting = (file: string, value: number): CgroupSetting => ({ controller: 'memory', file: `memory.${file}`, value: String(value) });
  const settings: CgroupSetting[] = [];
  const limit = parseMemoryLimit(config['limits.memory'], host.memoryBytes);
  const isSoft = config['limits.memory.enforce'] === 'soft';
  const limitsSwap = (limit !== undefined && !isSoft) || parseSwapLimit(config['limits.memory.swap']).kind !== 'allowed';
  // It comes first, because a lower memory limit would move pages to swap.
  if (version === 'v2' && limitsSwap && host.cgroups.swapAccounting) settings.push(setting('swap.max', swapBytes(config)));
  if (limit !== undefined) {
    if (isSoft) {
      settings.push(setting(version === 'v1' ? 'soft_limit_in_bytes' : 'high', limit));
    } else {
      settings.push(setting(version === 'v1' ? 'limit_in_bytes' : 'max', limit));
      if (version === 'v1' && host.cgroups.swapAccounting) settings.push(setting('memsw.limit_in_bytes', limit + swapBytes(config)));
      // Version 1 reclaims only at the limit; a soft limit a little below makes it start earlier.
      if (version === 'v1') settings.push(setting('soft_limit_in_bytes', Math.trunc(limit * 0.9)));
    }
  }
  const swappiness = swappinessOf(config);
  if (swappiness !== undefined && version === 'v1') settings.push(setting('swappiness', swappiness));
  return settings;
}

/** Swap on top of memory. As in Incus, a boolean gives none. With `true`, version 1 still swaps within the memory limit. */
function swapBytes(config: Config): number {
  const swap = parseSwapLimit(config['limits.memory.swap']);
  return swap.kind === 'bytes' ? swap.bytes : 0;
}

/** The highest priority, 10, is the kernel's own default of 60. */
function swappinessOf(config: Config): number | undefined {
  if (isFalse(config['limits.memory.swap'])) return 0;
  const priority = config['limits.memory.swap.priority'];
  return priority === undefined || priority === '' ? undefined : 70 - Number(priority);
}

function cpuSettings(config: Config, host: LimitHost): CgroupSetting[] {
  const version = host.cgroups.controllers.get('cpu')?.version;
  const allowance = config['limits.cpu.allowance'];
  const priority = config['limits.cpu.priority'];
  if (version === undefined || (!allowance && !priority)) return [];
  const share = parseCpuShare(allowance, priority, version);
  const setting = (file: string, value: string): CgroupSetting => ({ controller: 'cpu', file: `cpu.${file}`, value });
  const settings: CgroupSetting[] = [];
  // What the kernel takes: 2 to 262144 shares, a weight of 1 to 10000.
  if (version === 'v1' && share.shares !== 1024) settings.push(setting('shares', String(Math.min(262_144, Math.max(2, share.shares)))));
  if (version === 'v2') settings.push(setting('weight', String(Math.min(10_000, Math.max(1, share.shares)))));
  if (share.quotaUs !== undefined && share.periodUs !== undefined) {
    if (version === 'v2') settings.push(setting('max', `${share.quotaUs} ${share.periodUs}`));
    else settings.push(setting('cfs_period_us', String(share.periodUs)), setting('cfs_quota_us', String(share.quotaUs)));
  }
  return settings;
}

function diskSettings(config: Config, host: LimitHost): CgroupSetting[] {
  const priority = config['limits.disk.priority'];
  if (!priority) return [];
  if (!host.cgroups.diskWeights) throw invalid('Cannot apply limits.disk.priority as blkio.weight cgroup controller is missing');
  const weight = Math.max(10, Number(priority) * 100);
  const legacy = host.cgroups.controllers.get('blkio');
  if (legacy?.version === 'v1') return [{ controller: 'blkio', file: 'blkio.weight', value: String(weight) }];
  return [{ controller: 'io', file: 'io.weight', value: String(weight) }];
}

/** Huge page sizes, which are spelled the same in keys and in cgroup files. */
const HUGE_PAGE_SIZES = ['64KB', '1MB', '2MB', '1GB'];

function hugePageSettings(config: Config, host: LimitHost): CgroupSetting[] {
  const version = host.cgroups.controllers.get('hugetlb')?.version;
  if (version === undefined) return [];
  return HUGE_PAGE_SIZES.flatMap((size) => {
    const limit = config[`limits.hugepages.${size}`];
    if (!limit) return [];
    const file = `hugetlb.${size}.${version === 'v1' ? 'limit_in_bytes' : 'max'}`;
    return [{ controller: 'hugetlb', file, value: String(parseByteSize(limit)) }];
  });
}

function processSettings(config: Config, host: LimitHost): CgroupSetting[] {
  const limit = parseProcessesLimit(config['limits.processes']);
  if (limit === undefined || !host.cgroups.controllers.has('pids')) return [];
  return [{ controller: 'pids', file: 'pids.max', value: String(limit) }];
}

/** Values that lift every limit {@link cgroupSettings} can set, for a running instance whose keys were removed. */
export function unlimitedSettings(host: LimitHost): CgroupSetting[] {
  const settings: CgroupSetting[] = [];
  const add = (controller: string, v1: Record<string, string>, v2: Record<string, string>): void => {
    const found = host.cgroups.controllers.get(controller);
    if (found === undefined) return;
    for (const [file, value] of Object.entries(found.version === 'v1' ? v1 : v2))
      settings.push({ controller, file, value, isLifting: true });
  };
  // The limit that includes swap may never be below the plain one: it is lifted first.
  if (host.cgroups.swapAccounting) add('memory', { 'memory.memsw.limit_in_bytes': '-1' }, { 'memory.swap.max': 'max' });
  const memoryV1 = { 'memory.limit_in_bytes': '-1', 'memory.soft_limit_in_bytes': '-1', 'memory.swappiness': '60' };
  add('memory', memoryV1, { 'memory.max': 'max', 'memory.high': 'max' });
  add('cpu', { 'cpu.shares': '1024', 'cpu.cfs_quota_us': '-1' }, { 'cpu.weight': '100', 'cpu.max': 'max' });
  add('blkio', { 'blkio.weight': '500' }, {});
  add('io', {}, { 'io.weight': '100' });
  add('pids', { 'pids.max': 'max' }, { 'pids.max': 'max' });
  for (const size of HUGE_PAGE_SIZES) add('hugetlb', { [`hugetlb.${size}.limit_in_bytes`]: '-1' }, { [`hugetlb.${size}.max`]: 'max' });
  return settings;
}

/**
 * What to write into a running instance's groups so that it has `after`'s limits, in an order the kernel accepts.
 * Empty when nothing that matters changed.
 */
export function changedSettings(before: Config, after: Config, host: LimitHost): CgroupSetting[] {
  const wanted = cgroupSettings(after, host);
  const had = new Map(cgroupSettings(before, host).map((setting) => [setting.file, setting.value]));
  const changed = wanted.filter((setting) => had.get(setting.file) !== setting.value);
  const dropped = new Set([...had.keys()].filter((file) => !wanted.some((setting) => setting.file === file)));
  const memory = (file: string): boolean => file.startsWith('memory.') && file !== 'memory.swappiness';
  const memoryChanges = changed.some((setting) => memory(setting.file)) || [...dropped].some(memory);
  // In version 1 both memory limits move together: lifting them first makes every order of old and new values possible.
  const liftsMemory = memoryChanges && host.cgroups.controllers.get('memory')?.version === 'v1';
  const lifted = unlimitedSettings(host).filter(({ file }) => dropped.has(file) || (liftsMemory && memory(file)));
  return [...lifted, ...wanted.filter((setting) => (memory(setting.file) ? memoryChanges : changed.includes(setting)))];
}
