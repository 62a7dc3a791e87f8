/** Markers are written and read in the directories of the pools, so that the daemon cannot vouch for itself. */
import { closeSync, existsSync, mkdirSync, openSync, readdirSync, readSync, writeSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { BLANK, MEMBERS, POOLS, SHARED_POOL, type VolumePlace, type World } from './world.js';

const MARKER_BYTES = 32;
const LAYOUTS = {
  container: { directory: 'containers', file: 'rootfs/marker' },
  'virtual-machine': { directory: 'virtual-machines', file: 'root.img' },
  custom: { directory: 'custom', file: 'marker' },
};

/** A volume, or with its type an instance. */
type Holder = VolumePlace & { readonly type?: string };

const layoutOf = ({ type = 'custom' }: Holder) => LAYOUTS[type as keyof typeof LAYOUTS];
const holdersOf = (world: World) => [...Object.values(world.instances), ...Object.values(world.volumes)];
const entriesOf = (path: string): string[] => (existsSync(path) ? readdirSync(path).map((name) => join(path, name)) : []);

export class Markers {
  private written = 0;

  constructor(private readonly poolPath: (member: string, pool: string) => string) {}

  read(holder: Holder, snapshot?: string): string {
    const directory = this.directoryOf(holder, snapshot);
    if (!existsSync(directory)) return '(no directory)';
    const path = join(directory, layoutOf(holder).file);
    if (!existsSync(path)) return BLANK;
    const [file, bytes] = [openSync(path, 'r'), Buffer.alloc(MARKER_BYTES)];
    readSync(file, bytes);
    closeSync(file);
    return bytes.toString().replaceAll('\0', '') || BLANK;
  }

  /** Gives every instance and volume a marker that nothing has had before, so that a rollback or a mix-up shows. */
  renew(world: World): void {
    for (const holder of holdersOf(world)) {
      holder.marker = `${holder.name}#${++this.written}`;
      const path = join(this.directoryOf(holder), layoutOf(holder).file);
      mkdirSync(dirname(path), { recursive: true });
      const file = openSync(path, existsSync(path) ? 'r+' : 'w');
      writeSync(file, holder.marker.padEnd(MARKER_BYTES, '\0'));
      closeSync(file);
    }
  }

  strays(world: World): string[] {
    const known = holdersOf(world).flatMap((holder) =>
      [undefined, ...Object.keys(holder.snapshots)].map((one) => this.directoryOf(holder, one)),
    );
    const pools = new Set(MEMBERS.flatMap((member) => POOLS.map((pool) => this.pathOf(member, pool))));
    const parents = [...pools].flatMap((pool) => Object.values(LAYOUTS).map(({ directory }) => join(pool, directory)));
    const found = parents.flatMap((parent) => [...entriesOf(parent), ...entriesOf(`${parent}-snapshots`).flatMap(entriesOf)]);
    return found.filter((path) => !known.includes(path));
  }

  private pathOf(member: string, pool: string): string {
    return this.poolPath(pool === SHARED_POOL ? MEMBERS[0] : member, pool);
  }

  private directoryOf(holder: Holder, snapshot?: string): string {
    const { project, name, type, member, pool } = holder;
    const onDisk = type !== undefined && project === 'default' ? name : `${project}_${name}`;
    const parent = join(this.pathOf(member, pool), layoutOf(holder).directory);
    return snapshot === undefined ? join(parent, onDisk) : join(`${parent}-snapshots`, onDisk, snapshot);
  }
}
