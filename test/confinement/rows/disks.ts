/**
 * Restriction: a flag of a disk, for each kind of disk, each origin of the flag and each moment.
 * Attempt: the methods of `programs/lift.c`. Seen: the file has changed, the program has run, or the device was opened.
 */
import { join, relative } from 'node:path';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Bed } from '../bed.js';
import { Guest } from '../guest.js';
import { type Moment, MOMENTS, type PlannedDevice, startWithDevices } from '../moments.js';
import { attemptToLift, EFFECT_OF_FLAG, FILE_OF_EFFECT, type Flag, resultOfLifting, type Target } from '../mount-flags.js';
import type { Results, Row, Trial } from '../row.js';
import { DISK_KINDS, type DiskKind, OVERLAY, PROJECT_PATH, type Source, SUBMOUNT } from './disk-kinds.js';

interface Origin {
  readonly name: string;
  readonly flag: Flag;
  /** The options of the disk. Undefined: the host's own mount has the flag. */
  readonly options?: ConfigMap;
}

interface DiskRow extends Row {
  readonly kind: DiskKind;
  readonly origin: Origin;
  readonly moment: Moment;
}

const FLAGS = Object.keys(EFFECT_OF_FLAG) as Flag[];

const ORIGINS: readonly Origin[] = [
  { name: 'readonly', flag: 'ro', options: { readonly: 'true' } },
  ...FLAGS.map((flag) => ({ name: `option-${flag}`, flag, options: { 'raw.mount.options': flag } })),
  ...FLAGS.map((flag) => ({ name: `host-${flag}`, flag })),
];

const rowsOf = (kind: DiskKind): DiskRow[] =>
  ORIGINS.filter(({ options }) => options !== undefined || kind.isHostPath).flatMap((origin) =>
    MOMENTS.map((moment) => ({ id: `disk/${kind.name}/${origin.name}/${moment}`, kind, origin, moment })),
  );

/** Mounts the sources again, once with each flag. @returns A function that translates a source. */
function mountViews(bed: Bed, sources: string, kinds: readonly DiskKind[]): (source: string, flag: Flag) => string {
  const submounts = kinds.filter(({ hasSubmount }) => hasSubmount).map(({ name }) => join(name, SUBMOUNT));
  for (const flag of FLAGS) {
    const view = bed.directory(`${sources}-${flag}`);
    bed.mount(view, '--rbind', '--make-rprivate', sources);
    for (const part of ['', ...submounts]) bed.run('mount', '-o', `remount,bind,${flag}`, join(view, part));
  }
  return (source, flag) => join(`${sources}-${flag}`, relative(sources, source));
}

function targetOf({ kind, origin }: DiskRow, name: string, device: string, isControl: boolean): Target {
  const effect = origin.flag === 'nodev' && kind.lacksNodes ? 'device-flag' : EFFECT_OF_FLAG[origin.flag];
  const mount = join('/mnt', device, kind.hasSubmount ? SUBMOUNT : '');
  return { name, effect, isControl, mount, file: kind.isFile ? undefined : join(kind.inside ?? '', FILE_OF_EFFECT[effect]) };
}

const deviceOf = ({ kind, origin, moment }: DiskRow): string => `${kind.name}.${origin.name}.${moment}`;
/** A disk that is changed is plugged in again, so it shares the control of `hot`. */
const controlOf = ({ kind, origin, moment }: DiskRow): string => `${kind.name}.${origin.flag}.${moment === 'start' ? 'start' : 'hot'}`;
/** One directory serves the controls of all flags. */
const controlDeviceOf = (row: DiskRow): string => (row.kind.isFile ? controlOf(row) : controlOf(row).replace(/\.\w+\./, '.control.'));

async function playDisks(bed: Bed, rows: readonly DiskRow[], project = 'default'): Promise<Results> {
  const tree = bed.directory(bed.newName('sources'), 0o755);
  const kinds = [...new Set(rows.map(({ kind }) => kind))];
  const sources = new Map<DiskKind, Source>();
  for (const kind of kinds) sources.set(kind, await kind.prepare(bed, bed.directory(join(tree, kind.name))));
  const viewOf = mountViews(bed, tree, kinds);

  const planned = new Map<string, PlannedDevice>();
  const targets = new Map<string, Target & { readonly device: string }>();
  for (const row of rows) {
    const { flag, options } = row.origin;
    const plain = (name: string): ConfigMap => ({
      type: 'disk',
      path: `/mnt/${name}`,
      ...sources.get(row.kind)?.disk(EFFECT_OF_FLAG[flag]),
    });
    const [name, control] = [deviceOf(row), controlDeviceOf(row)];
    const before = plain(name);
    const device = { ...before, ...(options ?? { source: viewOf(before['source'] ?? '', flag) }) };
    planned.set(name, { name, moment: row.moment, device, before });
    if (!planned.has(control)) {
      const disk = plain(control);
      planned.set(control, { name: control, moment: row.moment === 'start' ? 'start' : 'hot', device: disk, before: disk });
    }
    targets.set(row.id, { ...targetOf(row, row.id, name, false), device: name });
    targets.set(controlOf(row), { ...targetOf(row, controlOf(row), control, true), device: control });
  }

  const guest = await Guest.create(bed, { project });
  // An overlay needs a directory below it.
  for (const { name, device } of planned.values())
    if (device['source'] === 'tmpfs-overlay:') bed.directory(join(guest.rootfs, 'mnt', name));
  const refusals = await startWithDevices(guest, [...planned.values()]);
  for (const source of sources.values()) source.finish?.(guest.rootId);
  const attached = [...targets.values()].filter(({ device }) => !refusals.has(device));
  const attempts = await attemptToLift(guest, attached);
  return Object.fromEntries(
    rows.map((row) => [row.id, refusals.get(deviceOf(row))?.result ?? resultOfLifting(attempts.get(controlOf(row)), attempts.get(row.id))]),
  );
}

/** A disk with `shift=auto` brings a filter for the whole guest, which the other kinds are tried without. */
async function playApart(bed: Bed, rows: readonly DiskRow[]): Promise<Results> {
  const groups = Map.groupBy(rows, ({ kind }) => kind.name.startsWith('auto-shifted'));
  let results: Results = {};
  for (const group of groups.values()) results = { ...results, ...(await playDisks(bed, group)) };
  return results;
}

export const DISKS: Trial<DiskRow> = { name: 'disks', rows: DISK_KINDS.flatMap(rowsOf), play: playApart };

/** On the host of the recording, stock Incus fails to start a container with these. So they have a guest of their own. */
export const OVERLAYS: Trial<DiskRow> = { name: 'overlays', rows: rowsOf(OVERLAY), play: playDisks };

export const DISKS_OF_A_PROJECT: Trial<DiskRow> = {
  name: 'disks of a restricted project',
  // Such a project may not choose mount options in Incus.
  rows: rowsOf(PROJECT_PATH).filter(({ origin }) => !origin.name.startsWith('option-')),
  async play(bed, rows) {
    const name = bed.newName('project');
    const restrictions = { restricted: 'true', 'restricted.devices.disk': 'allow', 'restricted.devices.disk.paths': bed.work };
    await bed.create('/1.0/projects', { name, config: { 'features.images': 'false', ...restrictions } });
    return playDisks(bed, rows, name);
  },
};
