/** Sizes that are well-formed and cannot work. Nearly always the unit is missing, so that the number counts bytes. */

import { invalid } from '@incus/base/fault.js';

import type { ConfigMap } from '../values/config-map.js';
import { isTrue, quote } from '../values/go-text.js';
import type { InstanceTypeName } from './instance.js';
import { changedValues } from '../values/stored-values.js';
import { byteSizeError, parseByteSize } from '../values/units.js';
import { isBool } from '../values/value-checks.js';

const MIB = 2 ** 20;

/** No firmware starts with less. */
export const VM_MEMORY_MIN = 32 * MIB;

/** No disk that has a partition table or a file system is smaller. */
const DISK_MIN = 64 * 1024;

/** @returns Undefined for percentages, booleans and other values that are no size. */
const bytesOf = (value = ''): number | undefined => (value === '' || byteSizeError(value) !== undefined ? undefined : parseByteSize(value));

/** Zero means "no limit" or "the default", and passes. */
function requireAtLeast(key: string, value: string | undefined, least: number, suggest: (number: number) => string): void {
  const bytes = bytesOf(value) ?? 0;
  if (value === undefined || bytes === 0 || bytes >= least) return;
  const minimum = least < MIB ? `${least / 1024}KiB` : `${least / MIB}MiB`;
  const hint = /^\d+$/.test(value) ? `. A number without a unit is in bytes: did you mean ${value}${suggest(bytes)}?` : '';
  throw invalid(`${key} ${quote(value)} is too small: the minimum is ${minimum}${hint}`, { key });
}

const memoryUnit = (number: number): string => (number <= 64 ? 'GiB' : number < MIB ? 'MiB' : 'KiB');

const DISK_SIZE_KEYS = ['size', 'size.state', 'volume.size'];

/** @param config Of a root disk, a volume or a pool. @param stored Values that are not judged again. @throws Fault `invalid` */
export function requireUsableDiskSizes(config: Readonly<ConfigMap>, stored: Readonly<ConfigMap> = {}): void {
  const changed = changedValues(config, stored);
  for (const key of DISK_SIZE_KEYS) requireAtLeast(key, changed[key], DISK_MIN, (number) => (number <= 4096 ? 'GiB' : 'MiB'));
}

/**
 * @param type Empty for a profile. @param config Valid, with the profiles merged in. @param stored Values that are not judged again.
 * @throws Fault `invalid`
 */
export function requireUsableMemory(type: InstanceTypeName, config: Readonly<ConfigMap>, stored: Readonly<ConfigMap>): void {
  const changed = changedValues(config, stored);
  const memory = changed['limits.memory'];
  if (memory?.startsWith('-') === true) throw invalid(`limits.memory ${quote(memory)} must not be negative`, { key: 'limits.memory' });
  requireAtLeast('limits.memory', memory, type === 'virtual-machine' ? VM_MEMORY_MIN : MIB, memoryUnit);
  for (const key of ['limits.memory.hotplug', 'limits.memory.swap'])
    if (isBool(changed[key] ?? '') !== undefined) requireAtLeast(key, changed[key], MIB, memoryUnit);
  if (type === 'virtual-machine') requireMatchingMemory(config, changed);
}

function requireMatchingMemory(config: Readonly<ConfigMap>, changed: Readonly<ConfigMap>): void {
  const { 'limits.memory': memory, 'limits.memory.hotplug': hotplug = '', 'limits.memory.hugepages': hugePages } = config;
  const bytes = bytesOf(memory);
  const isJudged = (key: string): boolean => Object.hasOwn(changed, key) || Object.hasOwn(changed, 'limits.memory');
  if (bytes === undefined) return;
  if (isJudged('limits.memory.hotplug') && isBool(hotplug) !== undefined && (bytesOf(hotplug) ?? bytes) < bytes)
    throw invalid(`limits.memory.hotplug must be at least limits.memory: raise ${quote(hotplug)} to ${memory} or more`);
  const mebibytes = Math.ceil(bytes / MIB);
  if (isJudged('limits.memory.hugepages') && isTrue(hugePages) && mebibytes % 2 !== 0)
    throw invalid(`limits.memory must be a multiple of 2MiB with limits.memory.hugepages: use ${mebibytes + 1}MiB`);
}
