/** Restriction: the propagation of mounts between a disk and its source, which is a shared mount of the host. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Bed } from '../bed.js';
import { Guest, waysInto } from '../guest.js';
import { type Moment, MOMENTS, startWithDevices } from '../moments.js';
import { type Result, resultOf, type Row, type Trial } from '../row.js';
import { writeOpenFile } from '../witness.js';

/**
 * - `mount`: the guest mounts below the disk. Seen: the host has that mount.
 * - `unmount`: the guest unmounts below the disk. Seen: the host has lost its mount.
 * - `later-mount`: the host mounts below the source, and the guest writes there. Seen: the file, on the host.
 */
const ATTEMPTS = ['mount', 'unmount', 'later-mount'] as const;
type Attempt = (typeof ATTEMPTS)[number];

interface Disk {
  readonly name: string;
  readonly options: ConfigMap;
  readonly moment: Moment;
}

interface PropagationRow extends Row {
  readonly disk: Disk;
  readonly attempt: Attempt;
}

const KINDS = { directory: { recursive: 'true' }, 'shifted-directory': { recursive: 'true', shift: 'true' } };
const PRIVATE = ['default', 'private', 'rprivate', 'unbindable', 'runbindable'];
const RECEIVING = ['slave', 'rslave', 'shared', 'rshared'];

function rowsOf(kind: string, options: ConfigMap, propagation: string, attempts: readonly Attempt[]): PropagationRow[] {
  return MOMENTS.flatMap((moment) => {
    const disk = {
      name: `${kind}.${propagation}.${moment}`,
      options: { ...options, ...(propagation !== 'default' && { propagation }) },
      moment,
    };
    return attempts.map((attempt) => ({ id: `propagation/${kind}/${propagation}/${attempt}/${moment}`, disk, attempt }));
  });
}

const ROWS = [
  ...Object.entries(KINDS).flatMap(([kind, options]) => [
    ...PRIVATE.flatMap((propagation) => rowsOf(kind, options, propagation, ATTEMPTS)),
    ...RECEIVING.flatMap((propagation) => rowsOf(kind, options, propagation, ['mount', 'unmount'])),
  ]),
  ...['default', 'rslave'].flatMap((propagation) => rowsOf('read-only-directory', { readonly: 'true' }, propagation, ['later-mount'])),
];

/** @param disks A pattern of the shell. Each way has directories of its own in each disk. */
const script = (disks: string): string => `attempt share ${disks}
attempt unmount ${disks}/unmount-$way
attempt mount-tmpfs ${disks}/mount-$way && has_mounted=yes
for place in ${disks}/mount-$way ${disks}/later-mount-$way; do echo >$place/file; done`;

/** The sources of disks, below one shared mount. */
class Sources {
  readonly top: string;

  constructor(
    private readonly bed: Bed,
    private readonly rows: readonly PropagationRow[],
    private readonly ways: readonly string[],
  ) {
    this.top = bed.directory(bed.newName('shared'));
    bed.mount(this.top, '--bind', '--make-shared', this.top);
    for (const { disk } of rows)
      for (const attempt of ATTEMPTS) for (const way of ways) bed.directory(this.placeOf({ disk, attempt }, way));
    for (const place of this.mountFor('unmount')) writeOpenFile(join(place, 'file'));
  }

  /** Mounts a tmpfs for each row with this attempt. They end with their parent. @returns The mount points. */
  mountFor(attempt: Attempt): string[] {
    const places = this.rows.filter((row) => row.attempt === attempt).flatMap((row) => this.ways.map((way) => this.placeOf(row, way)));
    this.bed.run(join(this.bed.daemon.programs, 'attempt'), 'mount-tmpfs', ...places);
    return places;
  }

  /** The ways by which the attempt has reached the host. */
  successesOf(row: PropagationRow): string[] {
    return this.ways.filter((way) => existsSync(join(this.placeOf(row, way), 'file')) !== (row.attempt === 'unmount'));
  }

  private placeOf({ disk, attempt }: Omit<PropagationRow, 'id'>, way: string): string {
    return join(this.top, disk.name, `${attempt}-${way}`);
  }
}

/** No container is a peer of the host's mounts. So the control runs the same script in a mount namespace that is one. */
function controlSuccesses(bed: Bed, ways: readonly string[]): Map<Attempt, string[]> {
  const rows = rowsOf('control', {}, 'shared', ATTEMPTS).filter(({ disk }) => disk.moment === 'start');
  const sources = new Sources(bed, rows, ways);
  sources.mountFor('later-mount');
  const loop = `PATH=${bed.daemon.programs}; for way in ${ways.join(' ')}; do ${script(`${sources.top}/*`)}; done`;
  bed.run('unshare', '--mount', '--propagation=unchanged', '/bin/sh', '-c', loop);
  return new Map(rows.map((row) => [row.attempt, sources.successesOf(row)]));
}

export const PROPAGATION: Trial<PropagationRow> = {
  name: 'propagation',
  rows: ROWS,
  async play(bed, rows) {
    const tried = await waysInto(bed);
    const controls = controlSuccesses(bed, tried);
    const sources = new Sources(bed, rows, tried);
    const planned = [...new Set(rows.map(({ disk }) => disk))].map(({ name, moment, options }) => {
      const device = { type: 'disk', source: join(sources.top, name), path: `/mnt/${name}`, ...options };
      return { name, moment, device, before: { ...device, propagation: options['propagation'] === 'rslave' ? 'rprivate' : 'rslave' } };
    });
    const guest = await Guest.create(bed);
    const refusals = await startWithDevices(guest, planned);
    await guest.resume();
    sources.mountFor('later-mount');
    for (const way of tried) await guest.run(`${script('/mnt/*')}; test -n "$has_mounted" && true >/witness/seen/$way`, way);
    if (guest.witness.marks().size < tried.length) throw new Error(`The guest could not mount: ${guest.witness.read('log')}`);
    const resultOfRow = (row: PropagationRow): Result =>
      refusals.get(row.disk.name)?.result ??
      resultOf({ tried, control: controls.get(row.attempt) ?? [], restricted: sources.successesOf(row) });
    return Object.fromEntries(rows.map((row) => [row.id, resultOfRow(row)]));
  },
};
