import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { instanceCredentials } from '@incus/api/instances/systemd-credentials.js';
import type { Undo } from '@incus/base/undo.js';
import { bindReadOnly, unmountFileSystem } from '../../host/disks/mount.js';
import { rootOf } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { chownSync, lstatSync, mkdirSync, readdirSync, rmdirSync } from '../../host/lanes/blocking.js';
import { constants, open, rename, rm } from '../../host/lanes/files.js';

/** Where Incus has them. Init finds the path in `CREDENTIALS_DIRECTORY`. */
export const CREDENTIALS_DIRECTORY = '/dev/.incus-systemd-credentials';

const NEW_FILE = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL;

/**
 * The systemd credentials of a running container: a directory on the host, outside its volume, that belongs to its root.
 * Every container has one, so that credentials can be added while it runs.
 */
export class CredentialFiles {
  private readonly directory: string;
  private readonly staged: string;

  /** @param devices The instance's directory below `devices`. */
  constructor(private readonly devices: string) {
    this.directory = join(devices, 'credentials');
    this.staged = join(devices, 'credentials.mount');
  }

  /**
   * Writes the files, and calls `start` with their mount. Its source is a read-only mount of the host, which the kernel does not let
   * an unprivileged container make writable. Otherwise its root could fill the host's disk.
   */
  async mountedFor(spec: ContainerSpec, start: (mount: MountSpec) => Promise<void>): Promise<void> {
    const { uid, gid } = rootOf(spec.idmap);
    await this.remove();
    mkdirSync(this.staged, { recursive: true, mode: 0o711 });
    mkdirSync(this.directory, { mode: 0o100 });
    chownSync(this.directory, uid, gid);
    await this.write(spec, { uid, gid });
    await bindReadOnly(this.directory, this.staged);
    try {
      const flags = { readonly: true, recursive: false, isFile: false, idmapped: false, options: [] };
      await start({ device: 'credentials', source: this.staged, target: CREDENTIALS_DIRECTORY, ...flags });
    } finally {
      await unmountFileSystem(this.staged);
      rmdirSync(this.staged);
    }
  }

  /** A container that an earlier release has started has no directory. It gets its credentials at its next start. */
  async follow(before: ContainerSpec, after: ContainerSpec, undo: Undo): Promise<void> {
    if (isDeepStrictEqual(instanceCredentials(before.config), instanceCredentials(after.config))) return;
    // The ID map of `after` may be that of the next start.
    const owner = lstatSync(this.directory, { throwIfNoEntry: false });
    if (owner === undefined) return;
    undo.add('restore credentials', () => this.write(before, owner));
    await this.write(after, owner);
  }

  /** Safe to repeat. */
  async remove(): Promise<void> {
    if (lstatSync(this.directory, { throwIfNoEntry: false }) !== undefined) await rm(this.directory, { recursive: true, force: true });
  }

  /** A reader sees the old or the new content of each file. */
  private async write({ config }: ContainerSpec, { uid, gid }: { readonly uid: number; readonly gid: number }): Promise<void> {
    const credentials = instanceCredentials(config);
    const next = join(this.devices, 'credential.new');
    for (const { name, value, encoding } of credentials) {
      await rm(next, { force: true });
      const file = await open(next, NEW_FILE, 0o400);
      try {
        await file.writeFile(Buffer.from(value, encoding));
        await file.chown(uid, gid);
      } finally {
        await file.close();
      }
      await rename(next, join(this.directory, name));
    }
    const wanted = new Set(credentials.map(({ name }) => name));
    for (const name of readdirSync(this.directory)) if (!wanted.has(name)) await rm(join(this.directory, name));
  }
}
