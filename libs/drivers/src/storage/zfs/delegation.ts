import { createRequire } from 'node:module';
import { dirname } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { Fault } from '@incus/base/fault.js';
import type { PoolSpec } from '../contract/specs.js';
import { run, runOk } from '../programs/programs.js';
import { datasetPart, labelPart, lines, listBelow, property, rootOf, zfs } from './datasets.js';
import { ownProperties } from './properties.js';

/**
 * Datasets that containers manage themselves, and the children that they create. A container chooses their mount points, so they stay
 * `zoned`, which keeps the host from mounting them.
 */

export async function setZoned(datasets: readonly string[], isZoned: boolean): Promise<void> {
  if (datasets.length > 0) await zfs('set', '-u', `zoned=${isZoned ? 'on' : 'off'}`, ...datasets);
}

/** Whether a container can change a dataset, or once could. In a pool that is itself delegated, every dataset is zoned. */
export const isDelegated = async (pool: PoolSpec, dataset: string): Promise<boolean> =>
  (await property(dataset, 'zoned')) === 'on' && (await property(rootOf(pool), 'zoned')) !== 'on';

/** Releases the holds on the snapshots at and below a dataset. Those with a line break or tab in their tag stay: no listing can name them. */
export async function releaseHolds(dataset: string): Promise<void> {
  for (const { name } of (await listBelow(dataset, 'snapshot')).filter(({ isHeld }) => isHeld))
    for (const row of lines(await zfs('holds', '-H', name))) await run(['zfs', 'release', '--', row.split('\t')[1] ?? '', name]);
}

/** The delegated datasets at and below one. */
export async function zonedBelow(dataset: string): Promise<string[]> {
  const rows = lines(await zfs('get', '-H', '-r', '-t', 'filesystem', '-s', 'local', '-o', 'name,value', 'zoned', dataset));
  return rows.filter((row) => row.endsWith('\ton')).map((row) => row.slice(0, -'\ton'.length));
}

/** Prints an error number. It runs in a process of its own, because the call waits for the pool's disks. */
const RENAME_SCRIPT = `
const [koffi, from, to] = process.argv.slice(1);
const library = require(koffi).load('libzfs_core.so.3');
const error = library.func('int libzfs_core_init()')() || library.func('int lzc_rename(str, str)')(from, to);
process.stdout.write(String(error));
`;

/** `zfs rename` refuses zoned datasets and their origins, whose mounts it cannot manage. The library renames without touching mounts. */
export async function renameZoned(from: string, to: string): Promise<void> {
  await zfs('create', '-p', dirname(to));
  const koffi = createRequire(import.meta.url).resolve('koffi');
  const error = Number(await runOk([process.execPath, '--input-type=commonjs', '--eval', RENAME_SCRIPT, '--', koffi, from, to]));
  if (error !== 0) throw new Fault('internal', `Failed to rename dataset "${from}" to "${to}": ${getSystemErrorName(-error)}`);
}

/** Properties that a clone cannot be given, or that would act on the host. */
const NOT_COPIED = new Set(['zoned', 'sharenfs', 'sharesmb', 'volsize', 'keylocation', 'pbkdf2iters']);

/** Adds the children that the snapshot's dataset had to its clone `target`, with their properties. Safe to repeat. */
export async function cloneChildren(snapshot: string, target: string): Promise<void> {
  const source = datasetPart(snapshot);
  const children = (await listBelow(source, 'snapshot'))
    .map(({ name }) => name)
    .filter((name) => name !== snapshot && labelPart(name) === labelPart(snapshot));
  if (children.length === 0) return;
  const cloneOf = (child: string): string => target + datasetPart(child).slice(source.length);
  await setZoned([target], false);
  try {
    // All clones first: they inherit `mountpoint=legacy`, so that none is mounted.
    for (const child of children) await zfs('clone', '-p', child, cloneOf(child));
    for (const child of children) {
      const keys = await ownProperties(datasetPart(child));
      const settings = [];
      // One by one: values may contain line breaks.
      for (const key of keys) if (!NOT_COPIED.has(key)) settings.push(`${key}=${await property(datasetPart(child), key)}`);
      if (settings.length > 0) await zfs('set', '-u', '--', ...settings, cloneOf(child));
    }
  } finally {
    await setZoned([target], true);
  }
}
