import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type EtcdAccess, EtcdFolder } from '@incus/cluster/etcd/etcd-folder.js';
import { EtcdLog } from '@incus/cluster/etcd/etcd-log.js';
import { connectEtcd } from '@incus/cluster/etcd/grpc-etcd.js';
import type { EtcdTuning } from '@incus/cluster/etcd/tuning.js';
import type { LogMemberId } from '@incus/cluster/ports/replicated-log.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import type { TestEtcd } from '../fixtures/etcd.js';
import { TcpRelay } from '../fixtures/tcp-relay.js';
import { until } from '../fixtures/until.js';
import type { EngineGroup } from './engine-group.js';
import { RecordingSink } from './recording-sink.js';
import { change, passing } from './replicated-log.suite.js';

const KiB = 1024;

/** The shortest lease of a default etcd, and a log that is short enough to see its end. */
export const SHORT_LOG = {
  commandBytesMax: 600 * KiB,
  leaseSeconds: 2,
  beatMs: 200,
  snapshotEveryBytes: 100 * KiB,
  retainBytes: 0,
} as const satisfies Partial<EtcdTuning>;

export interface EtcdMember {
  readonly id: LogMemberId;
  readonly folder: EtcdFolder;
  readonly sink: RecordingSink;
  /** One to each server of etcd. */
  readonly cables: readonly TcpRelay[];
  log: EtcdLog;
}

export interface EtcdGroupOptions {
  readonly voters?: number;
  readonly tuning?: Partial<EtcdTuning>;
  readonly compactsHistory?: boolean;
}

/** Members in one process, with a prefix of their own in a real etcd. */
export class EtcdGroup implements EngineGroup {
  readonly members: EtcdMember[] = [];
  readonly faults: string[] = [];
  readonly prefix = `/test/${freshId()}`;
  private readonly cluster = freshId();

  private constructor(
    private readonly etcd: TestEtcd,
    private readonly folder: string,
    private readonly options: EtcdGroupOptions,
  ) {}

  static async open(etcd: TestEtcd, options: EtcdGroupOptions = {}): Promise<EtcdGroup> {
    const group = new EtcdGroup(etcd, await mkdtemp(join(tmpdir(), 'incus-ts-etcd-engine-')), options);
    const first = await group.join();
    const { log } = first;
    for (let more = 1; more < (options.voters ?? 3); more++) {
      const { id } = await group.join();
      const isReady = (): boolean => log.status().leader !== undefined && log.status().members.every(({ reachable }) => reachable);
      for (const kind of ['add-learner', 'promote'] as const) {
        await until(isReady, 20_000, 'all members to be present');
        await change(first, kind, id);
      }
    }
    return group;
  }

  async join(): Promise<EtcdMember> {
    const id = freshId();
    const cables = await Promise.all(this.etcd.endpoints.map((endpoint) => TcpRelay.to(new URL(endpoint).host)));
    const access: EtcdAccess = {
      ...this.etcd.request,
      endpoints: cables.map(({ address }) => `https://${address}`),
      prefix: this.prefix,
      compactsHistory: this.options.compactsHistory ?? false,
    };
    const folder = await EtcdFolder.create(join(this.folder, id), { cluster: this.cluster, self: id }, access);
    if (this.members.length === 0) folder.set('seed');
    const member = { id, folder, cables, sink: new RecordingSink(), log: this.logIn(folder, true) };
    this.members.push(member);
    await until(() => this.tryToStart(member), 20_000, 'a first session with etcd');
    return member;
  }

  async restart(id: LogMemberId, meanwhile?: (sink: RecordingSink) => void | Promise<void>): Promise<void> {
    const member = this.member(id);
    await member.log.close();
    await meanwhile?.(member.sink);
    member.log = this.logIn(member.folder);
    await member.log.start(member.sink);
  }

  async isolate(id: LogMemberId): Promise<void> {
    for (const cable of this.member(id).cables) {
      cable.hold();
      cable.holdNew();
    }
  }

  async heal(): Promise<void> {
    for (const cable of this.members.flatMap(({ cables }) => cables)) cable.release();
  }

  /** It shortens itself. But the watch of an isolated member has the removed entries in its buffers, and would still deliver them. */
  async compact(): Promise<void> {
    for (const cable of this.members.flatMap(({ cables }) => cables)) cable.dropHeld();
  }

  async close(): Promise<void> {
    await Promise.all(this.members.map(({ log }) => log.close()));
    await Promise.all(this.members.flatMap(({ cables }) => cables.map((cable) => cable.close())));
    await rm(this.folder, { recursive: true });
    if (this.faults.length > 0) throw new Error(`members that failed: ${this.faults.join('; ')}`);
  }

  logIn(folder: EtcdFolder, mustConnect = false): EtcdLog {
    return new EtcdLog({
      folder,
      connect: connectEtcd,
      others: this.members.map(({ id }) => id).filter((id) => id !== folder.identity().self),
      mustConnect,
      tuning: this.options.tuning ?? SHORT_LOG,
      onFatal: (fault) => this.faults.push(fault.message),
      onWarning: () => undefined,
    });
  }

  /** On a busy host the first call can time out, which closes the log. */
  private async tryToStart(member: EtcdMember): Promise<boolean> {
    try {
      await member.log.start(member.sink);
      return true;
    } catch (error) {
      passing(error);
      member.log = this.logIn(member.folder, true);
      return false;
    }
  }

  private member(id: LogMemberId): EtcdMember {
    const found = this.members.find((one) => one.id === id);
    if (found === undefined) throw new Error(`no member ${id}`);
    return found;
  }
}
