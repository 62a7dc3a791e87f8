import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { DETACHED_COMMANDS_EXTENSION } from '@incus/api/instances/instance-command.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { messageOf } from '@incus/base/fault.js';
import { IncusError } from '@incus/client/api-error.js';
import type { Incus } from '@incus/client/incus.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';
import type { Bed } from './bed.js';
import type { ImageName } from './images.js';
import { hostPidOf, isStopped } from './processes.js';
import { orRefusal, Refusal, Unsaved } from './row.js';
import { Witness } from './witness.js';

/** The ways in which a process gets into a container. File transfers are the one further way in. */
export type Way = 'exec' | 'init' | 'detached' | 'health';

export interface Setup {
  readonly image?: ImageName;
  readonly project?: string;
  readonly config?: ConfigMap;
  /** A device `root` adds its options to the root disk. */
  readonly devices?: DevicesMap;
}

/** On an emulated host the largest script takes minutes. */
const PATIENCE_MS = 60_000;

/** Stock Incus has neither detached commands nor health checks. */
export async function waysInto(bed: Bed): Promise<Way[]> {
  const isOurs = await bed.incus.client.hasExtension(DETACHED_COMMANDS_EXTENSION);
  return isOurs ? ['exec', 'init', 'detached', 'health'] : ['exec', 'init'];
}

/** Turns an error of the daemon into a {@link Refusal}. */
export async function refusable<T>(request: Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (error) {
    throw error instanceof IncusError ? new Refusal(messageOf(error), { cause: error }) : error;
  }
}

/** After a failed start, stock Incus refuses requests until it has cleaned up. */
async function untilAccepted(request: () => Promise<void>, what: string): Promise<void> {
  let refusal: unknown;
  const isAccepted = async (): Promise<boolean> => {
    refusal = await orRefusal(refusable(request()));
    return !(refusal instanceof Refusal);
  };
  await until(isAccepted, PATIENCE_MS / 5, what, SLOW_POLL_MS).catch((error: unknown) => {
    throw new Error(`${messageOf(error)}: ${messageOf(refusal)}`, { cause: error });
  });
}

/** A container whose root runs the scripts of the rows. */
export class Guest {
  /** Of process 1, on the host. */
  pid = 0;
  readonly incus: Incus;
  private jobs = 0;

  constructor(
    readonly bed: Bed,
    readonly name: string,
    readonly witness: Witness,
    private readonly project = 'default',
  ) {
    this.incus = bed.incus.inProject(project);
  }

  /** It is deleted at the end of the bed's scope. @throws Refusal */
  static async create(bed: Bed, { image = 'system', project, config = {}, devices = {} }: Setup = {}): Promise<Guest> {
    const name = bed.newName('guest');
    const guest = new Guest(bed, name, new Witness(bed, name), project);
    const own = {
      root: { type: 'disk', path: '/', pool: bed.pool, ...devices['root'] },
      witness: { type: 'disk', path: '/witness', source: guest.witness.directory },
    };
    const source = { type: 'image', fingerprint: bed.fingerprintOf(image) };
    const keys = { ...config, ...(bed.daemon.resumes && { 'migration.stateful': 'true' }) };
    await refusable(
      bed.operate('POST', '/1.0/instances', { name, source, profiles: [], config: keys, devices: { ...devices, ...own } }, project),
    );
    bed.defer(() => guest.delete());
    return guest;
  }

  /** @throws Refusal */
  static async launch(bed: Bed, setup: Setup = {}): Promise<Guest> {
    const guest = await Guest.create(bed, setup);
    await guest.start();
    return guest;
  }

  get url(): string {
    return `/1.0/instances/${this.name}`;
  }

  /** The directory of its root disk, if that is in the bed's pool. */
  get rootfs(): string {
    return join(this.bed.work, 'pool/containers', this.project === 'default' ? this.name : `${this.project}_${this.name}`, 'rootfs');
  }

  /** The host's ID of the guest's root. */
  get rootId(): number {
    return Number(readFileSync(`/proc/${this.pid}/uid_map`, 'utf8').trim().split(/\s+/)[1]);
  }

  /** A path of the guest, as the host reaches it. */
  fromOutside(path: string): string {
    return `/proc/${this.pid}/root${path}`;
  }

  /** @throws Refusal */
  async start(): Promise<void> {
    this.witness.forgetInit();
    await refusable(this.bed.operate('PUT', `${this.url}/state`, { action: 'start' }, this.project));
    await this.untilReady();
  }

  async untilReady(): Promise<void> {
    this.pid = (await this.incus.instances.state(this.name)).pid;
    await this.until(() => this.witness.has('ready'), 'process 1');
  }

  stop(): Promise<void> {
    return this.bed.operate('PUT', `${this.url}/state`, { action: 'stop', force: true }, this.project);
  }

  async restart(): Promise<void> {
    await this.stop();
    await this.start();
  }

  /** Call it before the attempts. It does nothing unless the daemon `resumes`. @throws Unsaved */
  async resume(): Promise<void> {
    if (!this.bed.daemon.resumes) return;
    const request = (action: string): Promise<void> =>
      this.bed.operate('PUT', `${this.url}/state`, { action, stateful: true }, this.project);
    await request('stop').catch((error: unknown) => {
      throw /cannot be saved|CRIU failed to save/.test(messageOf(error)) ? new Unsaved(messageOf(error)) : error;
    });
    this.witness.forgetInit();
    await request('start');
    this.pid = (await this.incus.instances.state(this.name)).pid;
    await this.run('', 'init');
    if (this.witness.has('ready')) throw new Error(`${this.name} has booted instead of resuming`);
  }

  delete(): Promise<void> {
    return untilAccepted(() => this.incus.instances.delete(this.name, { force: true }), `the deletion of ${this.name}`);
  }

  /** Sets keys, and replaces whole devices. @throws Refusal */
  change({ config = {}, devices = {} }: Setup): Promise<void> {
    return refusable(this.incus.client.patch(this.url, { config, devices }));
  }

  async removeDevice(name: string): Promise<void> {
    const { value } = await this.incus.client.get<Instance>(this.url);
    const devices = Object.fromEntries(Object.entries(value.devices).filter(([other]) => other !== name));
    await untilAccepted(() => this.bed.operate('PUT', this.url, { ...value, devices }, this.project), `the removal of ${name}`);
  }

  /**
   * Runs a shell script to its end, whatever its commands return. The script finds its way in `$way`.
   * @param look Gets the host's PID of the shell, which is stopped after its last line.
   */
  async run(script: string, way: Way = 'exec', look?: (pid: number) => void): Promise<void> {
    const job = `job-${++this.jobs}`;
    const done = `${job}.done`;
    const lines = [
      'exec >>/witness/log 2>&1 </dev/null',
      // A health check comes again and again.
      `test ! -e /witness/${job}.begun || exit 0`,
      `true >/witness/${job}.begun`,
      `PATH=/witness:/bin way=${way}`,
      `echo "# ${job} by ${way}"`,
      script,
      `echo $$ >/witness/${done}`,
      ...(look === undefined ? [] : ['kill -STOP $$']),
    ];
    this.witness.write(job, `${lines.join('\n')}\n`);
    const isDone = (): boolean => this.witness.has(done) && this.witness.read(done) !== '';
    const finish = await this.enter(way, ['/bin/sh', `/witness/${job}`], isDone);
    await this.until(isDone, `${job} by ${way}`);
    if (look !== undefined) {
      const pid = hostPidOf(this.pid, Number(this.witness.read(done)));
      await this.until(() => isStopped(pid), `${job} to stop`);
      try {
        look(pid);
      } finally {
        process.kill(pid, 'SIGCONT');
      }
    }
    await finish();
  }

  /** Replaces process 1 by a command that runs the rest of its arguments. */
  async wrapInit(command: string): Promise<void> {
    this.witness.forgetInit();
    this.witness.order(`exec ${command} /bin/sh /witness/init`);
    await this.untilReady();
  }

  /** @throws Error if the container ends first */
  private async until(condition: () => boolean, what: string): Promise<void> {
    await until(() => condition() || !existsSync(`/proc/${this.pid}`), PATIENCE_MS, `${what} in ${this.name}`);
    if (!condition()) throw new Error(`${this.name} has ended before ${what}: ${await this.incus.instances.consoleLog(this.name)}`);
  }

  /** Starts a command. @returns What to do after its end. */
  private async enter(way: Way, command: readonly string[], isDone: () => boolean): Promise<() => Promise<unknown>> {
    const { client } = this.incus;
    if (way === 'health') {
      const check = { 'healthcheck.command': JSON.stringify(command), 'healthcheck.interval': '100ms', 'healthcheck.timeout': '1h' };
      await client.patch(this.url, { config: check });
      return () => client.patch(this.url, { config: { 'healthcheck.command': '' } });
    }
    if (way === 'exec') {
      const ended = (await client.operation('POST', `${this.url}/exec`, { command })).wait();
      let hasEnded = false;
      const noteEnd = (): boolean => (hasEnded = true);
      ended.then(noteEnd, noteEnd);
      await this.until(() => hasEnded || isDone(), 'a command');
      if (!isDone()) throw new Error(`A command in ${this.name} has ended early: ${JSON.stringify((await ended).metadata)}`);
      return () => ended;
    }
    if (way === 'detached') await client.post(`${this.url}/x-commands`, { command });
    else this.witness.order(`${command.join(' ')} 3<&-`);
    return () => Promise.resolve();
  }
}
