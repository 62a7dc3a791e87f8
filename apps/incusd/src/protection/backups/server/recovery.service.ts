import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid, notFound } from '@incus/base/fault.js';
import type { RecoveryMember, RecoveryPlan, RecoveryPlanPost } from '@incus/api/storage/backup-recovery.js';
import { quote } from '@incus/api/values/go-text.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { listAuthGroups, updateAuthGroup } from '@incus/db/repositories/access/auth-groups.repository.js';
import {
  deleteSomeRecoveryItems,
  findRecoveryItem,
  isLostObject,
  isRecovering,
  type Item,
  listRecoveryItems,
  type LostMember,
  type LostObject,
  updateRecoveryItem,
} from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { getBackupRepository, listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import { BUCKET_CREATED_AT, findSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Caller } from '../../../core/access/caller.js';
import { ALONE, type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { LocalStoreOf, StoreOf } from '../../../core/store.port.js';
import { knownContents } from '../core/repository-contents.js';
import { ResticRunner } from '../core/restic-runner.js';
import { checkMoves, configAt, joinedNode, recoverMember } from './recovered-members.js';
import { type FoundBackup, notBack, type RecoveryFacts, recoverySteps } from './recovery-steps.js';
import { clock } from '../../../core/clock.js';

const noRecovery = (): Error =>
  notFound(
    'No recovery is in progress. It begins with "incus backup recover server" and a restart of the daemon, with no change of the server between them',
  );

/** Keeps track of a recovery from the restore of the database until its end. */
@Injectable()
export class RecoveryService {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
  ) {}

  async plan(caller: Caller, { moves, skipped_repositories: skipped }: RecoveryPlanPost): Promise<RecoveryPlan> {
    const before = await this.store.read((view) => {
      if (!isRecovering(view)) throw noRecovery();
      checkMoves(view, moves);
      for (const name of skipped) getBackupRepository(view, name);
      return listRecoveryItems(view);
    });
    const heirs = new Map(Object.entries(moves));
    const backups = await this.backups(caller, skipped);
    for (const item of before) if (item.kind === 'member') await recoverMember(this.store, item, heirs.get(item.name));
    return this.store.read((view) => {
      const items = listRecoveryItems(view);
      const recovery = items.find((item) => item.kind === 'recovery');
      // Its end was interrupted.
      if (recovery === undefined) return { members: [], steps: [], notices: [] };
      const members = items.filter((item) => item.kind === 'member');
      const { steps, notices, lost } = recoverySteps({
        ...{ recovery, backups },
        objects: items.filter(isLostObject),
        targetOf: this.targets(view, new Map([...members.map(({ name, heir }) => [name, heir] as const), ...heirs])),
        existing: (object, target) => creationDateOf(view, object, target),
      });
      const due = members.filter(({ state }) => state !== 'done').map((member) => this.renderMember(view, member));
      return { members: due, steps, lost, notices: [...recovery.notices, ...notices] };
    });
  }

  async report(id: number, state: string): Promise<void> {
    if (state !== 'restored' && state !== 'done') throw invalid(`Invalid state ${quote(state)}: use restored or done`);
    await this.store.transaction(async (tx) => {
      const item = isRecovering(tx) ? findRecoveryItem(tx, id) : undefined;
      if (item === undefined) throw notFound('Recovery item not found');
      if (item.state === 'pending' && isLostObject(item)) grantRoles(tx, item);
      if (item.state !== 'done') updateRecoveryItem(tx, { ...item, state });
    });
  }

  /** @throws Fault `not-found` */
  async requireBegun(): Promise<void> {
    if (!(await this.store.read(isRecovering))) throw noRecovery();
  }

  async end(): Promise<void> {
    await this.requireBegun();
    while (await this.store.transaction(async (tx) => deleteSomeRecoveryItems(tx)));
  }

  /** Of all repositories, oldest first. Without one of them, an older backup could pass for the latest. */
  private async backups(caller: Caller, skipped: readonly string[]): Promise<FoundBackup[]> {
    const found: FoundBackup[][] = [];
    for (const repository of this.store.readNow(listBackupRepositories).filter(({ name }) => !skipped.includes(name))) {
      const { name } = repository;
      const restic = await this.restics.of(repository);
      const { usable } = await this.restics
        .query(caller, () => knownContents(restic, repository, caller.signal))
        .catch((cause: unknown) => {
          throw faultFrom(`Cannot list the backups in ${quote(name)}. If it is lost too, use --skip-repository ${name}`, cause);
        });
      found.push(usable.filter(({ type }) => type !== 'server').map((backup) => ({ ...backup, repository: name })));
    }
    return found.flat().sort((a, b) => a.created_at.localeCompare(b.created_at));
  }

  private targets(view: View, heirs: ReadonlyMap<string, string | undefined>): RecoveryFacts['targetOf'] {
    const servers = listServers(view).map(({ name }) => name);
    if (!this.thisMember.isClustered) return () => '';
    return (member) =>
      member === '' || member === ALONE ? servers[0] : [member, heirs.get(member)].find((one) => servers.includes(one ?? ''));
  }

  private renderMember(view: View, member: Item<LostMember>): RecoveryMember {
    const { id, name, volumes } = member;
    const address = name === '' ? (this.local.config()['core.https_address'] ?? '') : joinedNode(view, name)?.address;
    return { id, name, error: address === undefined ? notBack(name) : '', config: configAt(member, address ?? ''), volumes: [...volumes] };
  }
}

/** @param target Empty: any member. */
function creationDateOf(view: View, object: Pick<LostObject, 'kind' | 'project' | 'pool' | 'name'>, target: string): string | undefined {
  const { kind, project, pool, name } = object;
  if (kind === 'instance') return findInstance(view, project, name)?.createdAt;
  const nodeId = target === '' ? undefined : (joinedNode(view, target)?.id ?? 0);
  if (kind === 'custom') return findStorageVolume(view, { pool, project, type: 'custom', name, nodeId })?.createdAt;
  const bucket = listBuckets(view, { pool, project, name }).find((one) => nodeId === undefined || (one.nodeId ?? nodeId) === nodeId);
  if (bucket === undefined) return undefined;
  // One in a gateway has survived, and a restored one continues a series. Any other is new.
  return bucket.nodeId === null || findSeries(view, { kind, id: bucket.id })?.restoredFrom ? BUCKET_CREATED_AT : clock.timestamp();
}

/** Not on a different instance or volume that has got the name. */
function grantRoles(tx: Tx, object: LostObject): void {
  if (object.grants.length === 0 || Date.parse(creationDateOf(tx, object, '') ?? '') !== Date.parse(object.createdAt)) return;
  for (const group of listAuthGroups(tx)) {
    const roles = object.grants.filter((grant) => grant.group === group.name).map(({ group: _group, ...role }) => role);
    if (roles.length > 0) updateAuthGroup(tx, group.id, { ...group, roles: [...group.roles, ...roles] });
  }
}
