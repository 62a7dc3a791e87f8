import { Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { Undo } from '@incus/base/undo.js';
import type { EtcdAccess } from '@incus/cluster/etcd/etcd-folder.js';
import { memberId } from '@incus/cluster/raft/types.js';
import { MemberDisk } from '@incus/cluster/runtime/log/member-disk.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import type { LocalStore, LogPlace } from '@incus/db/local/local-store.js';
import type { Store } from '@incus/db/store/store.js';
import { type MemberContent, readServerContent } from '@incus/db/transfer/member-content.js';
import { rm, stat } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../core/config/settings.js';
import { LocalStoreOf, StoreOf } from '../../core/store.port.js';
import type { Admission } from '../../core/member/joining-messages.js';
import { isOnEtcd, newEtcdFolder } from './etcd-engine.js';
import { logAddressFor, type MemberLogs, MemberLogsOf, beginLog } from './member-log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';

/** Changes the log under the running store, when this server creates, joins or leaves a cluster. */
@Injectable()
export class LogSwitch {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @MemberLogsOf private readonly logs: MemberLogs,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings private readonly settings: Settings,
  ) {}

  get isOnEtcd(): boolean {
    return isOnEtcd(this.local.logPlace().folder);
  }

  /** What a server that switches to this cluster's log receives. */
  async databaseBytes(): Promise<number> {
    return (await stat(this.settings.paths.database)).size;
  }

  /** See `MemberLogs.etcdAccess`. */
  etcdAccess(): EtcdAccess | undefined {
    return this.logs.etcdAccess(this.local.logPlace());
  }

  /** Reopens the standalone log so that other members can connect. @returns The address at which it listens. */
  async openToMembers(undo: Undo, address: string): Promise<string> {
    // A crash has interrupted an attempt with etcd.
    if (this.isOnEtcd) await this.discard(await this.toEmbedded());
    const before = this.local.logPlace();
    const place = { ...before, listen: logAddressFor(address) };
    this.local.setLogPlace(place);
    undo.add('disconnect the other members', () => this.local.setLogPlace(before));
    const reopen = async (at: typeof place): Promise<void> =>
      this.store.exchangeLog(this.store.cluster, async () => (await this.logs.open(at, [])).log);
    undo.add('restore the standalone log', () => reopen(before));
    await reopen(place);
    return place.listen;
  }

  /** Continues the standalone database in a new log in etcd. @returns The address that an embedded log would listen at. */
  async moveToEtcd(undo: Undo, address: string, etcd: EtcdAccess): Promise<string> {
    const before = this.local.logPlace();
    const place = { folder: newEtcdFolder(), listen: logAddressFor(address) };
    const identity = { cluster: this.store.cluster, self: this.thisMember.logId };
    undo.add('delete the database from etcd', async () => {
      if (this.local.logPlace().folder === place.folder)
        throw new Fault('precondition', `this server still uses the prefix ${etcd.prefix}/`);
      await this.discard(place);
    });
    try {
      await this.store.exchangeLog(identity.cluster, async () => (await this.logs.foundOnEtcd(place, identity, etcd)).log);
      // No transaction can have reached etcd before this line.
      this.local.setLogPlace(place);
    } catch (error) {
      await this.store.exchangeLog(identity.cluster, async () => (await this.logs.open(before, [])).log);
      throw error;
    }
    undo.add('restore the standalone log', async () => void (await this.toEmbedded()));
    await this.discard(before);
    return place.listen;
  }

  /** Continues the standalone database in a new embedded log, with the changes that were made through etcd. @returns The former place. */
  private async toEmbedded(): Promise<LogPlace> {
    const before = this.local.logPlace();
    const place = { folder: `raft-${freshId().slice(0, 8)}`, listen: '' };
    const [{ cluster }, member] = [this.store, memberId(this.thisMember.logId)];
    await this.store.exchangeLog(cluster, async () => {
      const base = { index: this.store.recordedIndex(), term: 1 };
      await MemberDisk.create(this.logs.folderOf(place), { cluster, member, membership: { voters: [member], learners: [] }, base });
      this.local.setLogPlace(place);
      return (await this.logs.open(place, [])).log;
    });
    return before;
  }

  /** Removes a former log of this standalone server, also from etcd. */
  private async discard(place: LogPlace): Promise<void> {
    try {
      await this.logs.deleteUpload(place);
    } finally {
      await this.remove(place);
    }
  }

  /** Replaces the standalone log by the cluster's, and catches up. @returns The objects of this server, from its former database. */
  async toCluster(undo: Undo, place: LogPlace, member: string, admission: Admission): Promise<Pick<MemberContent, 'own'>> {
    const old = this.local.logPlace();
    undo.add('remove the log of the cluster', () => this.remove(place));
    undo.add('return to the own database', async () => {
      const own = await this.logs.open(old, []);
      await this.store.exchangeLog(own.identity.cluster, async () => own.log);
    });
    const { id } = this.thisMember;
    this.thisMember.leave();
    const identity = { cluster: admission.cluster, self: member };
    // Its files are written while the store replaces its replica. It talks to nobody before the store starts it.
    const { log } = await this.logs.openToJoin(place, identity, admission.peers, admission.etcd);
    let content: Pick<MemberContent, 'own'> | undefined;
    const readOwn = (): void => void (content = this.store.readNow((view) => readServerContent(view, id)));
    try {
      await this.store.exchangeLog(admission.cluster, async () => log, false, readOwn);
    } finally {
      if (this.store.log !== log) await log.close();
    }
    invariant(content !== undefined, 'the own database was read');
    return content;
  }

  /**
   * Starts an empty log in a new directory. Once that directory is recorded, every later start uses it.
   * @returns The place of the cluster's log, which the caller removes.
   */
  async toStandalone(): Promise<LogPlace> {
    const before = this.local.logPlace();
    const place = { folder: `raft-${freshId().slice(0, 8)}`, listen: '' };
    await beginLog(this.logs.folderOf(place));
    this.local.leaveCluster(place);
    const opened = await this.logs.open(place, []);
    this.thisMember.leave();
    await this.store.exchangeLog(opened.identity.cluster, async () => opened.log, true);
    return before;
  }

  remove(place: LogPlace): Promise<void> {
    return rm(this.logs.folderOf(place), { recursive: true, force: true });
  }
}
