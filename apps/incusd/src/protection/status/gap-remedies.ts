/** What mends each gap in the protection of an object. */
import type { Remedy } from '@incus/base/remedy.js';
import type { Protection, RestoreProtection } from '@incus/api/cluster/protection.js';
import { link } from '../../core/access/caller.js';
import type { FailoverGap } from '../healing/failover-plans.js';
import { type Action, backUp, incus, markOff, restoreMember, runDrill, sending, syncCopies } from './mending-actions.js';

const CHECK_MEMBERS: Action = { label: 'Check the members', command: incus('cluster list'), entity_url: '/1.0/cluster/members' };

const enable = ({ project, name }: Protection): Action =>
  sending('Turn on failover', incus('protection enable', [name], { project }), 'POST', link(project, 'x-protection'), {
    action: 'enable',
    instances: [name],
  });

/** For what needs a decision of the user, and so has no request. */
const atInstance = (label: string, verb: string, { project, name }: Protection): Action => ({
  label,
  command: incus(verb, [name], { project }),
  entity_url: link(project, 'instances', name),
});

const edit = (object: Protection): Action => atInstance('Edit the instance', 'config edit', object);

export const FAILOVER_REMEDIES: Readonly<Record<FailoverGap, (object: Protection) => Omit<Remedy, 'x_code'>>> = {
  'not-clustered': () => ({ x_actions: [{ label: 'Create a cluster', entity_url: '/1.0/cluster' }] }),
  'not-replicated': (object) => ({ x_field: 'config.replication.members', x_actions: [enable(object)] }),
  'not-replicable': () => ({ x_actions: [{ label: 'Keep the bucket in a shared pool' }] }),
  'follows-instance': () => ({ x_actions: [{ label: 'Protect the instance that uses it' }] }),
  'healing-off': (object) => ({ x_field: 'config.cluster.healing_threshold', x_actions: [enable(object)] }),
  'member-evacuated': ({ location }) => ({ x_actions: [restoreMember(location)] }),
  'no-quorum': () => ({ x_actions: [CHECK_MEMBERS] }),
  'no-lease': () => ({ x_actions: [CHECK_MEMBERS] }),
  'link-cut': () => ({ x_actions: [CHECK_MEMBERS] }),
  'awaits-member': ({ location }) => ({ x_actions: [CHECK_MEMBERS, markOff(location)] }),
  'no-copy': (object) => ({ x_actions: [syncCopies(object)] }),
  'replication-blocked': (object) => ({ x_actions: [edit(object)] }),
  'no-target': (object) => ({ x_actions: [CHECK_MEMBERS, edit(object)] }),
  'stays-on-member': (object) => ({ x_actions: [edit(object)] }),
  'needs-consent': (object) => ({ x_actions: [syncCopies(object), edit(object)] }),
  'lease-exempt': (object) => ({ x_actions: [edit(object)] }),
  'pool-stalled': (object) => ({ x_actions: [CHECK_MEMBERS, atInstance('Start the replica', 'replication failover', object)] }),
};

/** Why a restore from a repository would not bring everything back. Health says in `protection-gaps.ts` how it reports each. */
export type RestoreGap =
  | 'repository-unavailable'
  | 'not-restorable'
  | 'backup-incomplete'
  | 'backup-overdue'
  | 'drill-failed'
  | 'host-path-left-out'
  | 'volume-left-out'
  | 'same-disk';

/** The worst one. @param isSilent The repository cannot be read. */
export function restoreGapOf(restore: RestoreProtection, isSilent: boolean): RestoreGap | undefined {
  const { restorable_to, problem, overdue, drill_error, left_out } = restore;
  if (isSilent) return 'repository-unavailable';
  if (problem !== '') return restorable_to === null ? 'not-restorable' : 'backup-incomplete';
  if (overdue) return 'backup-overdue';
  if (drill_error !== '') return 'drill-failed';
  if (left_out.length === 0) return restore.same_disk ? 'same-disk' : undefined;
  return left_out.some((one) => one.startsWith('/')) ? 'host-path-left-out' : 'volume-left-out';
}

function restoreRemedy(object: Protection, restore: RestoreProtection, isSilent: boolean): Remedy {
  const { type, project, location } = object;
  const { repository } = restore;
  const x_code = restoreGapOf(restore, isSilent);
  switch (x_code) {
    case undefined:
      return {};
    case 'repository-unavailable': {
      const [command, entity_url] = [incus('backup list', [repository], { project }), link('default', 'x-backup-repositories', repository)];
      return { x_code, x_actions: [{ label: 'Check the repository', command, entity_url }] };
    }
    case 'drill-failed':
      return { x_code, x_actions: [runDrill(repository, object)] };
    case 'host-path-left-out':
      return { x_code, x_actions: [atInstance('Check that its host paths are mounted and have source.backup', 'config edit', object)] };
    case 'same-disk':
      return {
        x_code,
        x_actions: [
          { label: 'Add a repository on a different disk or server', command: incus('backup repository create', ['NAME', 'URL']) },
        ],
      };
    default:
      return { x_code, x_actions: [backUp(repository, type, object, location)] };
  }
}

function noBackup({ type, project, pool, name, location: target }: Protection): Remedy {
  const keys = ['backups.repository=REPOSITORY', 'backups.schedule=@daily'];
  const command =
    type === 'instance'
      ? incus('config set', [name, ...keys], { project })
      : incus(`storage ${type} set`, [pool, name, ...keys], { project, target });
  return { x_code: 'no-backup', x_field: 'config.backups.repository', x_actions: [{ label: 'Schedule backups', command }] };
}

/** @param silent The repositories that cannot be read. */
export function withRemedies(object: Protection, silent: readonly string[]): Protection {
  const gap = object.failover.x_code as FailoverGap | undefined;
  return {
    ...object,
    ...(object.restores.length === 0 && noBackup(object)),
    failover: { ...object.failover, ...(gap && FAILOVER_REMEDIES[gap](object)) },
    restores: object.restores.map((one) => ({ ...one, ...restoreRemedy(object, one, silent.includes(one.repository)) })),
  };
}
