import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { memberId } from '@incus/cluster/raft/types.js';
import { MemberDisk } from '@incus/cluster/runtime/log/member-disk.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import { LocalStore } from '@incus/db/local/local-store.js';
import { OfflineMember } from '@incus/db/local/offline-member.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { sourceCertificates } from '@incus/db/takeover/source-certificates.js';
import { logAddressFor } from '@incus/incusd-app/cluster/log/member-log.js';
import type { Paths } from '@incus/incusd-app/core/config/settings.js';
import { type PlannedMember, sourceMembers } from '@incus/db/takeover/members.js';

/** Gives all members the same database and the same log, so that they start as one cluster. */
export interface ClusterPlan {
  readonly cluster: string;
  readonly members: readonly PlannedMember[];
  /** The database file, compressed, in base64. */
  readonly database: string;
}

/** More voters would only slow the log down. The daemons rebalance them later. */
const VOTERS_MAX = 3;
/** The log position of the first database. */
const BASE = { index: 1, term: 1 };

/** @throws Fault `precondition`: the source does not know the certificate of a member */
export function planMembers(source: SourceDatabase): PlannedMember[] {
  const certificates = new Map(sourceCertificates(source).flatMap((one) => (one.type === 2 ? [[one.name, one] as const] : [])));
  return sourceMembers(source).map(({ id, name, address }) => {
    const found = certificates.get(name);
    if (found === undefined) throw new Fault('precondition', `The source has no certificate of member "${name}"`);
    const { fingerprint, certificate } = found;
    return { nodeId: id, name, address, member: memberId(freshId()), raftAddress: logAddressFor(address), fingerprint, certificate };
  });
}

/** Our log has a port of its own, which the source never needed. */
export const portAdvice = ({ members }: ClusterPlan): string =>
  `Members have to reach each other on a second port: ${members.map(({ raftAddress }) => raftAddress).join(', ')}`;

export const packDatabase = (file: string): string => gzipSync(readFileSync(file)).toString('base64');
export const unpackDatabase = (plan: ClusterPlan, file: string): void =>
  writeFileSync(file, gunzipSync(Buffer.from(plan.database, 'base64')), { mode: 0o600 });

/** The next start of our daemon is that of a member of the planned cluster. */
export async function adoptPlan(paths: Paths, plan: ClusterPlan, nodeId: number, config: Readonly<Record<string, string>>): Promise<void> {
  const self = plan.members.find((member) => member.nodeId === nodeId);
  invariant(self !== undefined, 'the plan has every member');
  const ids = plan.members.map(({ member }) => memberId(member));
  const membership = { voters: ids.slice(0, VOTERS_MAX), learners: ids.slice(VOTERS_MAX) };
  const folder = `raft-${self.member.slice(0, 8)}`;
  await MemberDisk.create(join(paths.databases, folder), { cluster: plan.cluster, member: memberId(self.member), membership, base: BASE });
  unpackDatabase(plan, paths.database);
  const own = LocalStore.open(paths.localDatabase, Date.now());
  own.updateConfig(config);
  own.close();
  const local = OfflineMember.open(paths.localDatabase, Date.now());
  local.begin({ folder, listen: self.raftAddress }, self.address);
  local.close();
}
