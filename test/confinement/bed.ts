import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { connect } from '@incus/client/connect.js';
import type { Incus } from '@incus/client/incus.js';
import { imageArchive, type ImageName } from './images.js';

export const PROGRAMS = ['attempt', 'lift', 'mark'];
/** The daemon has this key in its session keyring, as each service of systemd does. */
export const DAEMON_KEY = 'invocation_id';

/** The daemon under test. It runs on this host, and sees the mounts of this process. */
export interface Daemon {
  readonly socket: string;
  /** The directory with {@link PROGRAMS}. */
  readonly programs: string;
  /** For Compose files, with a daemon that has `incus apply`. */
  readonly compose?: { readonly client: string; readonly environment: ConfigMap; readonly image: string } | undefined;
  /** The path of an image for VMs, with BusyBox and an agent. */
  readonly vmImage?: string | undefined;
  /** Starts a second daemon, which has a seccomp filter itself. */
  readonly startFiltered?: () => Promise<{ readonly socket: string; stop(): Promise<void> }>;
  /** The directory that gets the guests' output. */
  readonly logs?: string | undefined;
  /** Each container is stopped with its memory and resumed before its attempts. */
  readonly resumes?: boolean | undefined;
}

type Undo = () => unknown;

/** A daemon with a pool and images for the rows, and a directory for the host's files. It undoes what a trial has set up. */
export class Bed {
  /** Cgroups and NICs are shared with the other daemons of the host, so all names begin with this. */
  readonly prefix: string;
  readonly pool: string;
  private readonly undos: Undo[] = [];
  private readonly fingerprints = new Map<ImageName, string>();
  private named = 0;

  private constructor(
    readonly daemon: Daemon,
    readonly incus: Incus,
    readonly work: string,
  ) {
    this.prefix = `cf${basename(work).slice(-6).toLowerCase()}`;
    this.pool = this.prefix;
  }

  static async use<T>(daemon: Daemon, work: (bed: Bed) => Promise<T>): Promise<T> {
    // /tmp is often mounted with nosuid and nodev.
    const bed = new Bed(daemon, await connect({ socket: daemon.socket }), mkdtempSync('/var/tmp/incus-ts-confinement-'));
    return bed.scope(async () => {
      bed.defer(() => rmSync(bed.work, { recursive: true }));
      bed.defer(() => bed.incus.close());
      chmodSync(bed.work, 0o711);
      await bed.create('/1.0/storage-pools', { name: bed.pool, driver: 'dir', config: { source: bed.directory('pool', 0o711) } });
      await bed.importImage('system');
      await bed.importImage('application');
      return work(bed);
    });
  }

  /** Runs the work, and then all that it has deferred, in reverse order. */
  async scope<T>(work: () => Promise<T>): Promise<T> {
    const kept = this.undos.length;
    const [settled] = await Promise.allSettled([work()]);
    const errors: unknown[] = settled.status === 'rejected' ? [settled.reason] : [];
    for (const undo of this.undos.splice(kept).reverse()) {
      try {
        await undo();
      } catch (error) {
        errors.push(error);
      }
    }
    if (settled.status === 'fulfilled' && errors.length === 0) return settled.value;
    throw errors.length === 1 ? errors[0] : new AggregateError(errors, errors.map(String).join('\n'));
  }

  defer(undo: Undo): void {
    this.undos.push(undo);
  }

  newName(word: string): string {
    return `${this.prefix}-${word}${++this.named}`;
  }

  /** Creates a directory of the host, by default open to all users. @param path Absolute, or relative to the bed. */
  directory(path: string, mode = 0o777): string {
    const directory = path.startsWith('/') ? path : join(this.work, path);
    mkdirSync(directory, { recursive: true });
    chmodSync(directory, mode);
    return directory;
  }

  /** @returns The path of a new sparse file. */
  emptyFile(word: string, bytes: number): string {
    const path = join(this.work, this.newName(word));
    writeFileSync(path, '');
    truncateSync(path, bytes);
    return path;
  }

  /** @returns The path of a block device for this scope. */
  loopDevice(image: string): string {
    const device = this.run('losetup', '--find', '--show', image);
    this.defer(() => this.run('losetup', '--detach', device));
    return device;
  }

  /** Runs a program of the host. @returns Its output. */
  run(program: string, ...args: readonly string[]): string {
    return execFileSync(program, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }).trim();
  }

  /** Mounts on the host. The end of the scope unmounts it with all that is below it. */
  mount(target: string, ...args: readonly string[]): void {
    this.run('mount', ...args, target);
    this.defer(() => this.run('umount', '--lazy', target));
  }

  /** Creates an object of the API for this scope. */
  async create(collection: string, body: Readonly<{ name: string } & Record<string, unknown>>): Promise<void> {
    await this.incus.client.post(collection, body);
    this.defer(() => this.incus.client.delete(`${collection}/${body.name}`));
  }

  /** @returns Its name, and its directory if the pool is that of the bed. */
  async volume(config: ConfigMap = {}, pool = this.pool): Promise<{ readonly name: string; readonly directory: string }> {
    const name = this.newName('volume');
    await this.create(`/1.0/storage-pools/${pool}/volumes/custom`, { name, config, content_type: 'filesystem' });
    return { name, directory: join(this.work, 'pool/custom', `default_${name}`) };
  }

  /** Sends a request that starts an operation, and waits for its end. */
  async operate(method: string, url: string, body?: unknown, project = 'default'): Promise<void> {
    await (await this.incus.client.useProject(project).operation(method, url, body)).wait();
  }

  fingerprintOf(image: ImageName): string {
    return this.fingerprints.get(image) ?? '';
  }

  private async importImage(name: ImageName): Promise<void> {
    const archive = imageArchive(name);
    const fingerprint = createHash('sha256').update(archive).digest('hex');
    // The guest API serves only public images.
    await (await this.incus.client.operation('POST', '/1.0/images', archive, { headers: { 'X-Incus-public': '1' } })).wait();
    this.defer(() => this.operate('DELETE', `/1.0/images/${fingerprint}`));
    this.fingerprints.set(name, fingerprint);
  }
}
