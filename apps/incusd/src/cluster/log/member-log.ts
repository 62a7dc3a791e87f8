import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { joinHostPort, parseHostPort } from '@incus/base/host-port.js';
import { type EtcdAccess, EtcdFolder } from '@incus/cluster/etcd/etcd-folder.js';
import type { LogFormerPeer, LogPeer, ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { memberId } from '@incus/cluster/raft/types.js';
import { MemberDisk } from '@incus/cluster/runtime/log/member-disk.js';
import type { RaftIdentity } from '@incus/cluster/runtime/options.js';
import { freshId, RaftLog } from '@incus/cluster/runtime/raft-log.js';
import { isReplicaInUse } from '@incus/db/export/replica-file.js';
import type { LogPlace } from '@incus/db/local/local-store.js';
import { port } from '../../core/port.js';
import type { ServerCertificate } from '../../core/member/certificate.js';
import { deleteEtcdLog, isOnEtcd, openEtcdLog } from './etcd-engine.js';

export const MemberLogsOf = port('MemberLogs');

/** Offset of the log's port from the API's. The log has its own port, so that its streams never wait for API traffic. */
const PORT_DISTANCE = 10_000;

export interface OpenedLog {
  readonly log: ReplicatedLog;
  readonly identity: RaftIdentity;
}

/** Opens this member's part of the cluster's log. */
export class MemberLogs {
  constructor(
    /** `database` below the state directory. */
    private readonly databases: string,
    private readonly certificate: ServerCertificate,
    private readonly log: { warn(message: string): void },
    private readonly onFatal: (fault: Fault) => void,
  ) {}

  folderOf(place: LogPlace): string {
    return join(this.databases, place.folder);
  }

  /** Opens the existing log. @throws Fault `internal` with advice: the log is missing, or its owner is unknown */
  async open(place: LogPlace, peers: readonly LogPeer[], former: readonly LogFormerPeer[] = []): Promise<OpenedLog> {
    if (isOnEtcd(place.folder)) return this.openOnEtcd(place, peers, false);
    const identity = await RaftLog.identityIn(this.folderOf(place));
    if (identity === undefined) throw lostLog(place);
    return this.openAs(place, identity, 'bootstrap', peers, former);
  }

  /**
   * Creates the log of a new installation. A database with content but no log has lost its log: a new one would reset the database.
   * @param database Path of the replica.
   */
  async beginIfNew(place: LogPlace, database: string): Promise<void> {
    const folder = this.folderOf(place);
    if (place.listen !== '' || (await MemberDisk.exists(folder)) || isReplicaInUse(database)) return;
    await beginLog(folder);
  }

  /** Creates the empty log of a joining member, which learns the membership from the leader. */
  async openToJoin(place: LogPlace, identity: RaftIdentity, peers: readonly LogPeer[], etcd: EtcdAccess | undefined): Promise<OpenedLog> {
    if (etcd === undefined) return this.openAs(place, identity, 'join', peers);
    await EtcdFolder.create(this.folderOf(place), identity, etcd);
    return this.openOnEtcd(place, peers, true);
  }

  /** Creates a log in etcd that starts with this server's database. */
  async foundOnEtcd(place: LogPlace, identity: RaftIdentity, etcd: EtcdAccess): Promise<OpenedLog> {
    (await EtcdFolder.create(this.folderOf(place), identity, etcd)).set('seed');
    return this.openOnEtcd(place, [], true);
  }

  /** Deletes from etcd what {@link foundOnEtcd} has written there, if anything. */
  async deleteUpload(place: LogPlace): Promise<void> {
    const folder = new EtcdFolder(this.folderOf(place));
    if (folder.has('uploaded')) await deleteEtcdLog(folder);
  }

  /** For other members only: it holds a private key. @returns Undefined for the embedded log. */
  etcdAccess(place: LogPlace): EtcdAccess | undefined {
    return isOnEtcd(place.folder) ? new EtcdFolder(this.folderOf(place)).access() : undefined;
  }

  private async openOnEtcd(place: LogPlace, peers: readonly LogPeer[], mustConnect: boolean): Promise<OpenedLog> {
    const folder = new EtcdFolder(this.folderOf(place));
    if (!folder.exists) throw lostEtcdFiles(place);
    const identity = folder.identity();
    const others = peers.map(({ id }) => id).filter((id) => id !== identity.self);
    const log = await openEtcdLog({ folder, others, mustConnect, onFatal: this.onFatal, onWarning: (message) => this.log.warn(message) });
    return { log, identity };
  }

  private openAs(
    place: LogPlace,
    identity: RaftIdentity,
    membership: 'bootstrap' | 'join',
    peers: readonly LogPeer[],
    former: readonly LogFormerPeer[] = [],
  ): OpenedLog {
    const { certificate, key } = this.certificate;
    const isReachable = place.listen !== '';
    const log = RaftLog.open({
      folder: this.folderOf(place),
      identity,
      membership,
      listen: isReachable ? place.listen : undefined,
      tls: isReachable ? { certificate, key } : undefined,
      peers: peers.filter((peer) => peer.id !== identity.self),
      former,
      onFatal: this.onFatal,
    });
    return { log, identity };
  }
}

/**
 * Creates the log of a single-member group and syncs it to disk. Callers record the log's location only afterwards, because a recorded
 * location without a log counts as a lost log.
 */
export async function beginLog(folder: string): Promise<void> {
  const member = memberId(freshId());
  await MemberDisk.create(folder, { cluster: freshId(), member, membership: { voters: [member], learners: [] } });
}

const lostLog = ({ folder }: LogPlace): Fault =>
  new Fault(
    'internal',
    `The log of the database is missing or incomplete: database/${folder}. If its disk is not mounted, mount it. If the log is lost, run "incusd cluster repair-log" to start a new log from the current database`,
    { folder, reason: 'damaged' },
  );

const lostEtcdFiles = ({ folder }: LogPlace): Fault =>
  new Fault(
    'internal',
    `The settings for etcd are missing: database/${folder}. If their disk is not mounted, mount it. Otherwise restore them from a backup, or run "incusd cluster leave --force"`,
    { folder, reason: 'damaged' },
  );

/** @param apiAddress `host:port`, IPv6 in brackets. */
export function logAddressFor(apiAddress: string): string {
  const { host, port } = parseHostPort(apiAddress);
  if (!Number.isInteger(port) || port < 1 || port > 65_535) throw new Fault('invalid', `Invalid address ${apiAddress}`);
  return joinHostPort(host, port + PORT_DISTANCE > 65_535 ? port - PORT_DISTANCE : port + PORT_DISTANCE);
}
