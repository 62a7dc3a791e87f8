import type { Protection, RestoreProtection } from '@incus/api/cluster/protection.js';
import { quote } from '@incus/api/values/go-text.js';
import { link } from '../../../core/access/caller.js';
import { NO_COPY_YET } from '../../../protection/healing/failover-plans.js';
import { markOffAdvice } from '../../../protection/healing/absent-owner.js';
import { type Check, counted, type Finding, incus, named } from './check.js';
import { type Action, backUp, backUpServer, markOff } from '../../../protection/status/mending-actions.js';

export const LIST: Action = { label: 'Show the gaps', command: incus('protection list --all-projects'), entity_url: '/1.0/x-protection' };

export const urlOf = ({ type, project, pool, name }: Protection): string =>
  type === 'instance'
    ? link(project, 'instances', name)
    : link(project, 'storage-pools', pool, ...(type === 'volume' ? ['volumes', 'custom'] : ['buckets']), name);

const waitsForMember = ({ failover, location }: Protection): boolean =>
  failover.reason !== '' && failover.reason.includes(markOffAdvice(location));

export const isHeldUp = (object: Protection): boolean => object.failover.status === 'blocked' || waitsForMember(object);

/** One finding for the instances of a member that have the same obstacle. Missing copies have findings of their own, until they are needed. */
export const failovers: Check = ({ protection, members }) => {
  const isLost = (member: string): boolean =>
    members.some(({ name, answer }) => name === member && answer.kind === 'silent' && answer.isOffline);
  const groups = new Map<string, Protection[]>();
  for (const object of protection.objects) {
    const { type, location, failover } = object;
    if (type !== 'instance' || !isHeldUp(object) || (failover.reason === NO_COPY_YET && !isLost(location))) continue;
    const key = `${location} ${failover.reason}`;
    const group = groups.get(key) ?? [];
    group.push(object);
    groups.set(key, group);
  }
  return [...groups.values()].flatMap(([first, ...more]): Finding[] => {
    if (first === undefined) return [];
    const who = `Instance ${named(first.name, first.project)}${more.length === 0 ? '' : ` and ${counted(more.length, 'other')}`}`;
    const message = `${who} cannot fail over${waitsForMember(first) ? ' yet' : ''}: ${first.failover.reason}`;
    const where = { member: first.location, entity_url: more.length === 0 ? urlOf(first) : '' };
    if (waitsForMember(first)) {
      const advice = 'Turn the member on. If it stays off, go on without it';
      const commands = [markOff(first.location)];
      return [{ x_code: 'awaits-member', severity: isLost(first.location) ? 'critical' : 'warning', ...where, message, advice, commands }];
    }
    const x_code = first.failover.x_code ?? 'no-target';
    if (isLost(first.location))
      return [
        {
          x_code,
          severity: 'critical',
          ...where,
          message,
          advice: `Bring ${quote(first.location)} back, or remove the cause`,
          commands: [LIST],
        },
      ];
    return [{ x_code, severity: 'warning', ...where, message, advice: 'Remove the cause', commands: [LIST] }];
  });
};

export const isUnrestorable = ({ restorable_to, problem }: RestoreProtection): boolean =>
  restorable_to === null && !problem.startsWith('It has no backup');

/** What the repositories have, whatever the jobs remember. A job that has never succeeded has a finding of its own. */
export const restores: Check = ({ protection: { objects, repositories, lacksServerBackup } }) => {
  const silent = repositories.filter(({ problem }) => problem !== '');
  const ofRepositories = silent.map(
    ({ name, problem }): Finding => ({
      x_code: 'repository-unavailable',
      severity: 'warning',
      entity_url: link('default', 'x-backup-repositories', name),
      message: `Nothing can be restored from repository ${quote(name)}: ${problem}`,
      advice: 'Check its server and its credentials',
      commands: [incus('backup list', [name])],
    }),
  );
  const ofObjects = objects
    .filter((object) => object.restores.some(isUnrestorable))
    .flatMap((object) =>
      object.restores
        .filter(isUnrestorable)
        .filter(({ repository }) => !silent.some(({ name }) => name === repository))
        .map(
          ({ repository, problem }): Finding => ({
            x_code: 'not-restorable',
            ...{ severity: 'critical', member: object.location, entity_url: urlOf(object) },
            message: `The ${object.type} ${named(object.name, object.project)} cannot be restored from repository ${quote(repository)}: ${problem}`,
            advice: 'Back it up again, and find out what has changed',
            commands: [backUp(repository, object.type, object, object.location), LIST.command, incus('backup verify', [repository])],
          }),
        ),
    );
  const ofServer = (lacksServerBackup ? repositories.slice(0, 1) : []).map(
    ({ name }): Finding => ({
      x_code: 'no-server-backup',
      severity: 'warning',
      message: 'No repository has a backup of the server, which the recovery of lost servers begins with',
      advice: 'Make one in a repository that only administrators can read, and set its server.schedule',
      commands: [backUpServer(name)],
    }),
  );
  return [...ofRepositories, ...ofObjects, ...ofServer];
};
