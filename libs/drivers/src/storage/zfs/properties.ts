import { Fault } from '@incus/base/fault.js';
import { run } from '../programs/programs.js';
import { tooSmall } from '../config/volume-config.js';
import { CONTENT_TYPE, lines, property, zfs } from './datasets.js';

/** Properties that the driver sets itself, or that a clone cannot be given. */
const NOT_CARRIED: ReadonlySet<string> = new Set([
  ...['mountpoint', 'canmount', 'zoned', 'volmode', 'snapdev', CONTENT_TYPE],
  ...['volsize', 'keylocation', 'pbkdf2iters'],
]);

/** The properties that are set on the dataset itself. */
export const ownProperties = async (dataset: string): Promise<string[]> =>
  lines(await zfs('get', '-H', '-s', 'local,received', '-o', 'property', 'all', dataset));

/** Gives the dataset that replaces `former` the properties that were set on that one. Those that it has set already stay. */
export async function carryProperties(former: string, dataset: string): Promise<void> {
  const keys = (await ownProperties(former)).filter((key) => !NOT_CARRIED.has(key));
  if (keys.length === 0) return;
  const rows = lines(await zfs('get', '-H', '-o', 'property,source', 'all', dataset)).map((row) => row.split('\t'));
  const sources = new Map(rows.map(([key, source]) => [key, source]));
  // A file system and a ZFS volume have different properties.
  const wanted = keys.filter((key) => sources.get(key) !== 'local' && (isUserProperty(key) || sources.has(key)));
  const values = await valuesOf(former, wanted);
  // The reservation of a ZFS volume follows its size.
  if (sources.has('volsize') && Number(values.get('refreservation')) >= Number(await property(former, 'volsize')))
    values.set('refreservation', 'auto');
  const settings = [...values].map(([key, value]) => `${key}=${textOf(key, value)}`);
  if (settings.length === 0) return;
  const { exitCode, stderr } = await run(['zfs', 'set', ...settings, dataset]);
  if (exitCode === 0) return;
  if (stderr.includes('less than current used')) throw tooSmall(Number(values.get('refquota') ?? 0) || Number(values.get('quota') ?? 0));
  throw new Fault('internal', `Failed to carry over the ZFS properties of "${former}": ${stderr.trim()}`);
}

const isUserProperty = (key: string): boolean => key.includes(':');

/** ZFS prints these limits as numbers when there are none, and does not accept those. */
const textOf = (key: string, value: string): string =>
  (/^(ref)?quota$/.test(key) && value === '0') || (/^\w+_limit$/.test(key) && Number(value) > Number.MAX_SAFE_INTEGER) ? 'none' : value;

async function valuesOf(dataset: string, keys: readonly string[]): Promise<Map<string, string>> {
  const native = keys.filter((key) => !isUserProperty(key));
  const get = async (names: string): Promise<string> => (await zfs('get', '-H', '-p', '-o', 'value', '--', names, dataset)).slice(0, -1);
  const listed = native.length === 0 ? [] : (await get(native.join(','))).split('\n');
  const values = new Map(native.map((key, index) => [key, listed[index] ?? '']));
  // One by one: their values may contain line breaks.
  for (const key of keys.filter(isUserProperty)) values.set(key, await get(key));
  return values;
}
