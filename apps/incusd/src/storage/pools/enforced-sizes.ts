/** The disk quota of a restricted project is a sum of sizes. So it is refused wherever a guest could write past a size. */
import { type Fault, invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { diskLimitKey } from '@incus/api/projects/project-limits.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { guestTreeById, guestTreesOf, type GuestTree, poolDrivers } from '@incus/db/repositories/storage/guest-trees.repository.js';
import type { CapturedChange } from '@incus/db/store/capture.js';
import type { CommitCheck, View } from '@incus/db/store/store.types.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';

/** The key of the quota that a project would have in a pool, if it cannot hold there. */
export function unheldQuota(view: View, project: ConfigMap, pool: string): string | undefined {
  const key = isRestrictedProject(project) ? diskLimitKey(project, pool) : undefined;
  if (key === undefined) return undefined;
  return STORAGE_DRIVERS.get(poolDrivers(view).get(pool) ?? '')?.capabilities({}).ignoresSizes ? key : undefined;
}

export const ignoredSizesText = (pool: string): string => `pool ${quote(pool)} does not enforce sizes`;

function refusal({ project, pool, type, name }: GuestTree, key: string): Fault {
  const what = `${type === 'container' ? 'container' : 'volume'} ${quote(name)}`;
  return invalid(
    `The quota ${quote(key)} of restricted project ${quote(project)} cannot hold for ${what}: ${ignoredSizesText(pool)}. Use a btrfs, zfs or lvm pool, or unset ${key}`,
    because(
      'restricted',
      '',
      { label: 'As an administrator, create a pool that enforces sizes', command: 'incus storage create sized btrfs' },
      { label: 'As an administrator, let the project fill the disk', command: shellCommand('incus', 'project', 'unset', project, key) },
    ),
  );
}

const QUOTA_KEY = /^(restricted|limits\.disk(\.pool\..+)?)$/;

const placeOf = (row: CapturedChange['after']): string => `${row?.['project_id']}/${row?.['storage_pool_id']}`;

/** Volumes that are new in their project or pool. One that a transaction replaces under its name is not. */
function arrivals(view: View, changes: readonly CapturedChange[]): GuestTree[] {
  const rows = changes.filter(({ table }) => table === 'storage_volumes');
  const nameOf = (row: CapturedChange['after']): string => `${placeOf(row)}/${row?.['type']}/${row?.['name']}`;
  const former = new Set(rows.map(({ before }) => nameOf(before)));
  return rows
    .filter(({ before, after }) => after !== undefined && placeOf(before) !== placeOf(after) && !former.has(nameOf(after)))
    .flatMap(({ after }) => guestTreeById(view, Number(after?.['id'])) ?? []);
}

/** One volume for each pool of the projects whose quota or restriction changes. */
function underNewRules(view: View, changes: readonly CapturedChange[]): GuestTree[] {
  const rows = changes.filter(({ table, after }) => table === 'projects_config' && QUOTA_KEY.test(String(after?.['key'])));
  return [...new Set(rows.map(({ after }) => Number(after?.['project_id'])))].flatMap((id) => guestTreesOf(view, id));
}

const unheldFor = (view: View, { project, pool }: GuestTree): string | undefined =>
  unheldQuota(view, findProject(view, project)?.config ?? {}, pool);

/** What an earlier release has admitted keeps running, and can move between members. */
export const QUOTAS_HOLD: CommitCheck = {
  tables: ['storage_volumes', 'projects_config'],
  run(before, after, changes) {
    const newlyBound = underNewRules(after, changes).filter((tree) => unheldFor(before, tree) === undefined);
    for (const tree of [...arrivals(after, changes), ...newlyBound]) {
      const key = unheldFor(after, tree);
      if (key !== undefined) throw refusal(tree, key);
    }
  },
};
