import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { instanceCredentials } from '@incus/api/instances/systemd-credentials.js';
import type { Undo } from '@incus/base/undo.js';
import { rootOf } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { constants, lstat, open, readdir, rename, rm } from '../../host/lanes/files.js';
import { change, runStep } from '../../host/lanes/steps.js';
import { ifPresent } from '../../host/files/if-present.js';

/** Where Incus has them. Init finds the path in `CREDENTIALS_DIRECTORY`. */
export const CREDENTIALS_DIRECTORY = '/dev/.incus-systemd-credentials';

const NEW_FILE = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL;

/**
 * The systemd credentials of a running container: a directory on the host, outside its volume, that belongs to its root.
 * Every container has one, so that credentials can be added while it runs.
 */
export class CredentialFiles {
  private readonly directory: string;

  /** @param devices The instance's directory below `devices`. */
  constructor(private readonly devices: string) {
    this.directory = join(devices, 'credentials');
  }

  /** Writes the files. @returns Their mount. It is read-only, or the container's root could fill the host's disk. */
  async create(spec: ContainerSpec): Promise<MountSpec> {
    const { uid, gid } = rootOf(spec.idmap);
    await runStep(
      change.rm(this.directory, { recursive: true, force: true }),
      change.mkdir(this.devices, { recursive: true, mode: 0o711 }),
      change.mkdir(this.directory, { mode: 0o100 }),
      change.chown(this.directory, uid, gid),
    );
    if (instanceCredentials(spec.config).length > 0) await this.write(spec, { uid, gid });
    const flags = { readonly: true, recursive: false, isFile: false, idmapped: false, options: [] };
    return { device: 'credentials', source: this.directory, target: CREDENTIALS_DIRECTORY, ...flags };
  }

  /** A container that an earlier release has started has no directory. It gets its credentials at its next start. */
  async follow(before: ContainerSpec, after: ContainerSpec, undo: Undo): Promise<void> {
    if (isDeepStrictEqual(instanceCredentials(before.config), instanceCredentials(after.config))) return;
    // The ID map of `after` may be that of the next start.
    const owner = await ifPresent(lstat(this.directory));
    if (owner === undefined) return;
    undo.add('restore credentials', () => this.write(before, owner));
    await this.write(after, owner);
  }

  /** Safe to repeat. */
  async remove(): Promise<void> {
    await rm(this.directory, { recursive: true, force: true });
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
    for (const name of await readdir(this.directory)) if (!wanted.has(name)) await rm(join(this.directory, name));
  }
}
