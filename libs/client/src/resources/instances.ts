import type { ConfigMap } from '@incus/api/values/config-map.js';
import { RUN_EXTENSION, type RunMessage, type RunReport } from '@incus/api/instances/instance-run.js';
import { type Lifetime, LIFETIME_EXTENSION } from '@incus/api/instances/lifetime.js';
import { warnOfRefusals, withRunInstance } from '../run-session.js';
import { endingOf, type RunEnding } from '../runs/run-ending.js';
import type { RunCopyOut, RunDirectory } from '../runs/run-files.js';
import { cachesOf, type RunCacheOptions, type RunVolume, withVolumes } from '../runs/run-storage.js';
import type {
  Instance,
  InstanceFull,
  InstancePost,
  InstancePut,
  InstanceSource,
  InstancesPost,
  InstanceTypeName,
} from '@incus/api/instances/instance.js';
import type { InstanceConsolePost } from '@incus/api/instances/instance-console.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import type { InstanceAction, InstanceState } from '@incus/api/instances/instance-state.js';
import type { UsageHistory, UsageRange } from '@incus/api/host/usage.js';
import { type EgressReport, readEgress } from './instance-egress.js';
import { ApiError, isOutdated, OperationError } from '../api-error.js';
import type { ConsoleSession } from '../console-session.js';
import type { ExecSession, ExecStreams } from '../exec-session.js';
import type { CallOptions } from '../calls.js';
import type { IncusClient } from '../incus-client.js';
import { path, readBody } from '../incus-client.js';
import type { RunningOperation } from '../running-operation.js';
import { Task, type TaskOptions } from '../task.js';
import { type CallSignal, Listing, type ListOptions } from './collection.js';
import { type CommandOptions, type CommandOutput, type RunOptions, runCommand, startCommand } from './instance-commands.js';
import { DetachedCommands } from './detached-commands.js';
import { beginFork, forkNames, type ForkOptions } from './instance-forks.js';
import { InstanceBackups } from './instance-backups.js';
import { InstanceFiles } from './instance-files.js';

/** The alias of an image on this server, or where else to get it. */
export type ImageChoice = string | Pick<InstanceSource, 'alias' | 'fingerprint' | 'server' | 'protocol'>;

export interface NewInstance {
  readonly name: string;
  readonly image: ImageChoice;
  readonly type?: InstanceTypeName | undefined;
  readonly config?: ConfigMap | undefined;
  readonly devices?: Record<string, Record<string, string>> | undefined;
  /** The profile `default` when absent. */
  readonly profiles?: readonly string[] | undefined;
  readonly ephemeral?: boolean | undefined;
  readonly description?: string | undefined;
  /** The time until its deadline, such as `30m`: the key `lifetime.duration`. */
  readonly lifetime?: string | undefined;
}

export interface RunOnceOptions extends Omit<RunOptions, 'asApplication'>, Partial<Omit<NewInstance, 'image' | 'ephemeral'>> {
  /** Runs when the instance is ready, before the command: to push files. */
  readonly before?: ((name: string) => Promise<unknown>) | undefined;
  /** Runs after the command, before the deletion: to pull files. */
  readonly after?: ((name: string) => Promise<unknown>) | undefined;
  /** Seconds that the guest gets to become ready; 300 when absent. */
  readonly readyTimeout?: number | undefined;
  /** Does not wait for the boot and the network. */
  readonly noWait?: boolean | undefined;
  readonly volumes?: readonly RunVolume[] | undefined;
  readonly caches?: readonly RunCacheOptions[] | undefined;
  readonly directories?: readonly RunDirectory[] | undefined;
  readonly copyOut?: readonly RunCopyOut[] | undefined;
}

export interface RunOnceOutput extends CommandOutput {
  /** Absent if the command ended by itself. The server observes this: no exit code and no output can cause it. */
  readonly endedBy?: RunEnding;
}

export interface StopOptions extends TaskOptions {
  /** Pulls the plug. */
  readonly force?: boolean | undefined;
  /** Seconds before the attempt counts as failed. */
  readonly timeout?: number | undefined;
}

const WRITABLE = ['architecture', 'config', 'devices', 'ephemeral', 'profiles', 'stateful', 'description'] as const;

/** Containers and virtual machines of a project. */
export class Instances extends Listing<Instance, (typeof WRITABLE)[number]> {
  readonly backups: InstanceBackups;

  constructor(client: IncusClient) {
    super(client, { url: '/1.0/instances', writable: WRITABLE });
    this.backups = new InstanceBackups(client);
  }

  /** With state, snapshots and backups. Costs the server more than list(). */
  listFull(options: ListOptions = {}): Promise<InstanceFull[]> {
    return this.all<InstanceFull>(2, options);
  }

  /** Addresses, processes, memory and the like. */
  async state(name: string, options?: CallSignal): Promise<InstanceState> {
    return (await this.client.get<InstanceState>(`${this.urlOf(name)}/state`, options)).value;
  }

  /** The names that `egress.allow` lets it reach, and what was refused since its start. The refusals outlast the instance. */
  egress(name: string, options?: CallSignal): Promise<EgressReport> {
    return readEgress(this.client, name, options);
  }

  /** Its CPU, memory, disk and network over the last hour, day, month or year. */
  async usage(name: string, range: UsageRange = 'hour', options?: CallSignal): Promise<UsageHistory> {
    await this.client.requireExtension('x_usage_history');
    return (await this.client.get<UsageHistory>(path`/1.0/x-usage/instances/${name}`, { ...options, query: { range } })).value;
  }

  /** Makes an instance and starts it. */
  async launch(instance: NewInstance, options?: TaskOptions): Promise<void> {
    await this.create(instance, options);
    await this.start(instance.name, options);
  }

  create(instance: NewInstance, options?: TaskOptions): Task {
    return this.createFrom(creationOf(instance), options);
  }

  /** Runs a command in a new instance once that is ready. The server deletes the instance afterwards, and also if this program dies. */
  async runOnce(image: ImageChoice, command: readonly string[], options: RunOnceOptions = {}): Promise<RunOnceOutput> {
    const { name = '', type, config, profiles, description, lifetime, uid, gid, signal } = options;
    const { RunFiles } = await import('../runs/run-files.js');
    const disks = [...(options.volumes ?? []), ...(options.caches ?? [])];
    const files = await RunFiles.plan(this.client, options.directories ?? [], options.copyOut ?? [], disks);
    const devices = await withVolumes(this.client, options, options.volumes ?? []);
    const caches = await cachesOf(this.client, options.caches ?? []);
    const request = {
      ...creationOf({ image, name, type, config, devices, profiles, description, lifetime }),
      x_run: { timeout: options.readyTimeout ?? 0, no_wait: options.noWait ?? false, caches },
    };
    const use = async (ready: RunMessage): Promise<CommandOutput> => {
      const asApplication = ready.application && (uid ?? gid) === undefined;
      await files.copyIn(ready.name, (asApplication && ready.user) || { uid: uid ?? 0, gid: gid ?? 0 });
      await options.before?.(ready.name);
      const output = await this.run(ready.name, command, { ...options, asApplication });
      if (output.exitCode !== 0) await warnOfRefusals(this.client, () => this.egress(ready.name, options));
      await files.copyOut(ready.name, output.exitCode);
      await options.after?.(ready.name);
      return output;
    };
    let report: RunReport | undefined;
    const output = await withRunInstance(this.client, request, use, { signal, onReport: (seen) => (report = seen) });
    const endedBy = endingOf(output.exitCode, report);
    return endedBy === undefined ? output : { ...output, endedBy };
  }

  /** Waits until the guest has booted and has an address. @param options `timeout` is in seconds; 300 when absent. */
  async ready(name: string, options: TaskOptions & { readonly timeout?: number | undefined } = {}): Promise<void> {
    await this.client.requireExtension(RUN_EXTENSION);
    await this.task('POST', `${this.urlOf(name)}/x-ready`, { timeout: options.timeout ?? 0 }, options);
  }

  /** Moves its deadline to at least `duration` from now, such as `30m`. */
  async extend(name: string, duration: string, options?: CallSignal): Promise<Lifetime> {
    await this.client.requireExtension(LIFETIME_EXTENSION);
    return (await this.client.post<Lifetime>(`${this.urlOf(name)}/x-lifetime`, { duration }, options)).envelope.metadata;
  }

  /** Copies an instance of this server. */
  copy(name: string, newName: string, options: TaskOptions & { readonly withoutSnapshots?: boolean | undefined } = {}): Task {
    const source = { type: 'copy', source: name, instance_only: options.withoutSnapshots ?? false };
    return this.createFrom({ name: newName, source }, options);
  }

  /** Starts copies of one instant, all or none, each with its own volumes. They get files, not memory. @returns Their names */
  fork(name: string, options: ForkOptions = {}): Task<string[]> {
    let names: string[] = [];
    const begin = async (): Promise<RunningOperation> => {
      const operation = await beginFork(this.client, name, options);
      names = forkNames(operation);
      return operation;
    };
    return new Task(this.client, begin, () => names, options);
  }

  /** The request as the API has it, for everything that create() and copy() do not know. */
  createFrom(request: Partial<Omit<InstancesPost, 'source'>> & { readonly source: Partial<InstanceSource> }, options?: TaskOptions): Task {
    return this.task('POST', this.url, request, options);
  }

  start(name: string, options?: TaskOptions): Task {
    return this.act(name, 'start', options);
  }

  stop(name: string, options?: StopOptions): Task {
    return this.act(name, 'stop', options);
  }

  restart(name: string, options?: StopOptions): Task {
    return this.act(name, 'restart', options);
  }

  freeze(name: string, options?: TaskOptions): Task {
    return this.act(name, 'freeze', options);
  }

  unfreeze(name: string, options?: TaskOptions): Task {
    return this.act(name, 'unfreeze', options);
  }

  rename(name: string, newName: string, options?: TaskOptions): Task {
    return this.task('POST', this.urlOf(name), { name: newName }, options);
  }

  /** To another member of the cluster, another pool or another project. */
  move(
    name: string,
    to: { readonly member?: string | undefined; readonly pool?: string | undefined; readonly project?: string | undefined },
    options?: TaskOptions,
  ): Task {
    const request: Partial<InstancePost> = { name, migration: true, pool: to.pool, project: to.project };
    return this.task('POST', this.urlOf(name), request, options, { query: { target: to.member } });
  }

  /** @param options `force` stops it first where it runs. */
  async delete(name: string, options: TaskOptions & { readonly force?: boolean | undefined } = {}): Promise<void> {
    if (options.force && (await this.get(name, options)).status !== 'Stopped') await this.stop(name, { ...options, force: true });
    await this.task('DELETE', this.urlOf(name), undefined, options);
  }

  async snapshots(name: string, options?: CallSignal): Promise<InstanceSnapshot[]> {
    const url = `${this.urlOf(name)}/snapshots`;
    return (await this.client.get<InstanceSnapshot[] | null>(url, { ...options, query: { recursion: 1 } })).value ?? [];
  }

  /** @param options `expiresAt`: when the server may remove it. */
  snapshot(
    name: string,
    snapshot: string,
    options: TaskOptions & { readonly stateful?: boolean | undefined; readonly expiresAt?: Date | undefined } = {},
  ): Task {
    const request = { name: snapshot, stateful: options.stateful ?? false, expires_at: options.expiresAt?.toISOString() ?? null };
    return this.task('POST', `${this.urlOf(name)}/snapshots`, request, options);
  }

  /** Sets the instance back to a snapshot. */
  restore(name: string, snapshot: string, options?: TaskOptions): Task {
    return this.task('PUT', this.urlOf(name), { restore: snapshot }, options);
  }

  deleteSnapshot(name: string, snapshot: string, options?: TaskOptions): Task {
    return this.task('DELETE', path`/1.0/instances/${name}/snapshots/${snapshot}`, undefined, options);
  }

  /** The detached commands of a container. */
  commands(name: string): DetachedCommands {
    return new DetachedCommands(this.client, name);
  }

  files(name: string): InstanceFiles {
    return new InstanceFiles(this.client, name);
  }

  /** Runs a command to its end and collects what it writes. An exit code other than 0 is a result, not an error. */
  run(name: string, command: readonly string[], options?: RunOptions): Promise<CommandOutput> {
    return runCommand(this.client, name, command, options);
  }

  /** Starts a command and connects streams to it; with `terminal` as in a shell. */
  exec(name: string, command: readonly string[], streams: ExecStreams, options?: CommandOptions): Promise<ExecSession> {
    return startCommand(this.client, name, command, streams, options);
  }

  /** The console: of a machine `vga` too. */
  async console(name: string, request: Partial<InstanceConsolePost> = {}): Promise<ConsoleSession> {
    const { openConsole } = await import('../console-session.js');
    return openConsole(this.client, name, { type: 'console', width: 80, height: 25, ...request });
  }

  /** What the console has shown so far. */
  async consoleLog(name: string, options?: CallSignal): Promise<string> {
    return (await readBody(await this.client.stream('GET', `${this.urlOf(name)}/console`, options))).toString();
  }

  private act(name: string, action: InstanceAction, options: StopOptions = {}): Task {
    const request = { action, force: options.force ?? false, timeout: options.timeout ?? -1 };
    return this.task('PUT', `${this.urlOf(name)}/state`, request, options);
  }

  protected override async write(url: string, value: InstancePut, options: CallOptions): Promise<void> {
    try {
      await this.task('PUT', url, value, options, { etag: options.etag });
    } catch (error) {
      // Somebody else was faster after the request had been accepted.
      if (error instanceof OperationError && isOutdated(error)) throw new ApiError(412, error.message);
      throw error;
    }
  }
}

function creationOf({ image, lifetime, config, profiles, ...rest }: NewInstance): Parameters<Instances['createFrom']>[0] {
  return {
    ...rest,
    config: lifetime === undefined ? config : { ...config, 'lifetime.duration': lifetime },
    profiles: profiles?.slice(),
    source: { type: 'image', ...(typeof image === 'string' ? { alias: image } : image) },
  };
}
