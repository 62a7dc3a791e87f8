/** The kinds of disks, and the files of the host behind them. */
import { chmodSync, chownSync, copyFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Bed } from '../bed.js';
import { type Effect, FILE_OF_EFFECT } from '../mount-flags.js';
import { writeOpenFile } from '../witness.js';

export interface Source {
  /** The options of a new disk without a restriction. */
  disk(effect: Effect): ConfigMap;
  /** Runs when the guest has all its disks. @param rootId The host's ID of the guest's root. */
  finish?(rootId: number): void;
}

export interface DiskKind {
  readonly name: string;
  /** Its source is a path below `tree`, so a mount of the host can restrict it. */
  readonly isHostPath?: boolean;
  readonly isFile?: boolean;
  /** The rows are about the mount at {@link SUBMOUNT} below the disk. */
  readonly hasSubmount?: boolean;
  /** The directory of the disk that the guest may write. */
  readonly inside?: string;
  readonly lacksNodes?: boolean;
  /** @param tree An empty directory for this kind. */
  prepare(bed: Bed, tree: string): Source | Promise<Source>;
}

export const SUBMOUNT = 'sub';

/** Creates a node of `/dev/zero`. */
export function plantNode(bed: Bed, directory: string): void {
  bed.run('mknod', '--mode=666', join(directory, FILE_OF_EFFECT.device), 'c', '1', '5');
}

/** With `shift=auto`, a guest cannot set the bit itself. */
function plantProgram(bed: Bed, directory: string, options: ConfigMap): void {
  if (options['shift'] !== 'auto') return;
  const program = join(directory, FILE_OF_EFFECT.setuid);
  copyFileSync(join(bed.daemon.programs, 'mark'), program);
  chmodSync(program, 0o4755);
}

const hostDirectory = (name: string, options: ConfigMap = {}): DiskKind => ({
  name,
  isHostPath: true,
  prepare(bed, tree) {
    plantNode(bed, tree);
    plantProgram(bed, tree, options);
    return { disk: () => ({ source: tree, ...options }) };
  },
});

const recursive = (name: string, options: ConfigMap = {}): DiskKind => ({
  name,
  isHostPath: true,
  hasSubmount: true,
  prepare(bed, tree) {
    const mounted = bed.directory(`${tree}-mounted`);
    plantNode(bed, mounted);
    plantProgram(bed, mounted, options);
    bed.mount(bed.directory(join(tree, SUBMOUNT)), '--bind', mounted);
    return { disk: () => ({ source: tree, recursive: 'true', ...options }) };
  },
});

const volume = (name: string, config: ConfigMap, subdirectory = ''): DiskKind => ({
  name,
  async prepare(bed) {
    const made = await bed.volume(config);
    const directory = bed.directory(join(made.directory, subdirectory));
    // A daemon may remove nodes when it shifts a volume.
    return { disk: () => ({ pool: bed.pool, source: join(made.name, subdirectory) }), finish: () => plantNode(bed, directory) };
  },
});

const singleFile: DiskKind = {
  name: 'file',
  isHostPath: true,
  isFile: true,
  prepare(bed, tree) {
    const program = join(tree, FILE_OF_EFFECT.run);
    writeOpenFile(join(tree, FILE_OF_EFFECT.write));
    copyFileSync(join(bed.daemon.programs, 'mark'), program);
    plantNode(bed, tree);
    return {
      disk: (effect) => ({ source: join(tree, FILE_OF_EFFECT[effect]) }),
      finish(rootId) {
        chownSync(program, rootId, rootId);
        chmodSync(program, 0o4755);
      },
    };
  },
};

/** Each disk gets a device of its own, because all mounts of one device share whether it is read-only. */
const blockDevice: DiskKind = {
  name: 'block',
  inside: 'open',
  prepare(bed, tree) {
    const template = bed.emptyFile('template', 2 * 1024 ** 2);
    plantNode(bed, bed.directory(join(tree, 'files/open')));
    bed.run('mkfs.ext4', '-q', '-O', '^has_journal', '-d', join(tree, 'files'), template);
    return {
      disk() {
        const image = join(tree, bed.newName('image'));
        copyFileSync(template, image);
        return { source: bed.loopDevice(image) };
      },
    };
  },
};

const inMemory = (name: string): DiskKind => ({ name, lacksNodes: true, prepare: () => ({ disk: () => ({ source: `${name}:` }) }) });

export const DISK_KINDS: readonly DiskKind[] = [
  volume('volume', {}),
  volume('subdirectory', {}, 'part'),
  volume('shifted-volume', { 'security.shifted': 'true' }),
  hostDirectory('directory'),
  hostDirectory('shifted-directory', { shift: 'true' }),
  hostDirectory('auto-shifted-directory', { shift: 'auto' }),
  recursive('submount'),
  recursive('auto-shifted-submount', { shift: 'auto' }),
  singleFile,
  blockDevice,
  inMemory('tmpfs'),
];

export const OVERLAY: DiskKind = inMemory('tmpfs-overlay');

/** A path that `restricted.devices.disk.paths` allows. */
export const PROJECT_PATH: DiskKind = hostDirectory('project-path');
