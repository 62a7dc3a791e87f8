import { dirname, join } from 'node:path';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { successorOf } from '@incus/base/lineage.js';
import { memberId } from '@incus/cluster/raft/types.js';
import { MemberDisk } from '@incus/cluster/runtime/log/member-disk.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import { type ExportedDatabase, type ExportedMember, readExported, restoreReplica } from '@incus/db/export/restored-file.js';
import { OfflineMember } from '@incus/db/local/offline-member.js';
import type { GivenUp } from '@incus/db/local/local-store.js';
import { mkdirSync, rmSync } from '@incus/drivers/host/lanes/blocking.js';
import { clock } from '../../core/clock.js';
import { logAddressFor } from '../../cluster/log/member-log.js';
import { loadCertificate, type ServerCertificate } from '../../core/member/certificate.js';
import { lookFor, namesOf, type OtherMember, refusal, refuseSilence } from './other-members.js';
import { givenUpOf } from './quorum-loss.js';
import { type MemberPaths, refuseRunning, type Terminal, usesEtcd } from './recovery-commands.js';
import { certificateNotices, restoreClusterCertificate } from './shown-certificate.js';

export interface RestoreOptions {
  /** Which of the exported members this machine is. Undefined: told by its certificate. */
  readonly as: string | undefined;
  readonly isDryRun: boolean;
  readonly isSure: boolean;
  /** Members that do not answer are off, and so is the server that made the export: the operator made sure. */
  readonly isForced: boolean;
  /** The restored server does not connect to OVN, so the original may still run. */
  readonly isDetachedFromOvn?: boolean;
}

/** This machine goes on, alone, with the database that was exported once. */
export async function restoreDatabase(
  paths: MemberPaths,
  file: string | undefined,
  options: RestoreOptions,
  terminal: Terminal,
): Promise<number> {
  if (file === undefined) throw invalid('Missing argument: name of the file to restore');
  await refuseRunning(paths);
  const exported = readExported(file);
  const identity = await loadCertificate({ certificate: paths.serverCertificate, key: paths.serverKey });
  if (identity === undefined) throw invalid('This server has no certificate yet. Start and stop the daemon once, then try again');
  const self = memberHere(exported, identity, options.as);
  const isClustered = exported.members.some((member) => member.fingerprint !== undefined);
  terminal.print(`${file}: revision ${exported.revision}, members: ${exported.members.map((member) => member.name).join(', ')}`);
  terminal.print(
    isClustered
      ? `This server becomes "${self.name}" (${self.address}), the only cluster member`
      : 'This server becomes a standalone server',
  );
  for (const notice of await certificateNotices(paths, exported, identity, isClustered)) terminal.print(notice);
  const { isDetachedFromOvn = false } = options;
  const northbound = isDetachedFromOvn ? undefined : sharedNorthbound(paths, exported);
  if (isDetachedFromOvn) terminal.print('This server does not connect to OVN until you set network.ovn.northbound_connection again');
  if (northbound !== undefined)
    terminal.print(
      `Warning: this server takes over the OVN networks in ${northbound}, and removes networks and ports that were created after the export`,
    );
  const others = othersIn(exported, self);
  const found = await lookFor(paths, others);
  const running = found.filter((one) => one.sign === 'runs');
  if (running.length > 0)
    throw refusal(
      `other members are running with newer data: ${namesOf(running)}. Join their cluster with a token, or stop their daemons to discard that data`,
    );
  refuseSilence(found, options.isForced);
  if (options.isDryRun) return 0;
  if (northbound !== undefined && !options.isForced)
    throw refusal(
      "if the server that made the export still runs, both servers undo each other's changes in OVN. Make sure that it is powered off, then use --force. For a rehearsal, use --detach-ovn",
    );
  if (!options.isSure) throw invalid('Nothing was changed. Run again with --yes');
  const givenUpAt = clock.timestamp();
  const givenUp = others.map((one) => givenUpOf(one, givenUpAt));
  await continueFrom(paths, file, exported, self, identity, { isClustered, givenUp, isDetachedFromOvn });
  if (usesEtcd(paths)) {
    rmSync(paths.raft, { recursive: true, force: true });
    terminal.print('This server now uses the embedded log. The keys of the former cluster stay in etcd');
  }
  terminal.print(`Done. The old database was kept as ${paths.database}.before-restore`);
  return 0;
}

/** The address of the northbound database, if a different machine may still use the export's OVN networks. */
function sharedNorthbound(paths: MemberPaths, { ovn, cluster }: ExportedDatabase): string | undefined {
  if (ovn === undefined || clusterHere(paths) === cluster) return undefined;
  return ovn.northbound ?? new ServerConfigValues({}).text('network.ovn.northbound_connection');
}

/** Undefined: the database of this machine is missing or damaged. */
function clusterHere({ database }: MemberPaths): string | undefined {
  try {
    return readExported(database).cluster;
  } catch (error) {
    if (error instanceof Fault) return undefined;
    throw error;
  }
}

const othersIn = ({ members }: ExportedDatabase, self: ExportedMember): OtherMember[] =>
  members.flatMap(({ id, member, ...rest }) => (id === self.id || member === undefined ? [] : [{ member, ...rest }]));

function memberHere({ members }: ExportedDatabase, { fingerprint }: ServerCertificate, as: string | undefined): ExportedMember {
  const found =
    as === undefined
      ? (members.find((member) => member.fingerprint === fingerprint) ?? (members.length === 1 ? members[0] : undefined))
      : members.find((member) => member.name === as);
  if (found !== undefined) return found;
  const names = members.map((member) => member.name).join(', ');
  throw invalid(
    as === undefined
      ? `Use --as to choose the member that this server becomes: ${names}`
      : `Unknown member "${as}". Choose one of: ${names}`,
  );
}

/**
 * Makes an exported database that of this machine, with a log of its own.
 * The place of the log is written last: before that the next start goes on with what was there.
 */
export async function continueFrom(
  paths: MemberPaths,
  file: string,
  exported: ExportedDatabase,
  self: ExportedMember,
  identity: ServerCertificate,
  {
    isClustered,
    givenUp,
    isDetachedFromOvn = false,
  }: { readonly isClustered: boolean; readonly givenUp: readonly GivenUp[]; readonly isDetachedFromOvn?: boolean },
): Promise<void> {
  const [cluster, member] = [successorOf(exported.cluster, freshId()), memberId(freshId())];
  const folder = `raft-${member.slice(0, 8)}`;
  const raftAddress = isClustered ? logAddressFor(self.address) : '';
  const base = { index: exported.logIndex, term: 1 };
  await MemberDisk.create(join(dirname(paths.raft), folder), { cluster, member, membership: { voters: [member], learners: [] }, base });
  mkdirSync(dirname(paths.database), { recursive: true });
  const { fingerprint, certificate } = identity;
  restoreReplica(
    file,
    paths.database,
    cluster,
    isClustered ? { nodeId: self.id, member, raftAddress, fingerprint, certificate } : undefined,
    { isDetachedFromOvn },
  );
  if (isClustered) await restoreClusterCertificate(paths, exported);
  const local = OfflineMember.open(paths.localDatabase, clock.nowMs());
  try {
    local.begin({ folder, listen: raftAddress }, isClustered ? self.address : '', givenUp);
  } catch (error) {
    throw new Fault(
      'internal',
      'The database was restored, but its location could not be recorded. Run the command again',
      {},
      { cause: error },
    );
  } finally {
    local.close();
  }
}
