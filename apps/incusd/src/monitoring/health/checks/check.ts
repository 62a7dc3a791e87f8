import { shellCommand } from '@incus/base/shell-command.js';
import type { HealthFinding } from '@incus/api/cluster/health.js';
import { quote } from '@incus/api/values/go-text.js';
import { DEFAULT_PROJECT } from '../../../core/access/caller.js';
import type { MemberFacts } from '../../../core/member/member-facts.js';
import type { ClusterFacts, Member } from '../facts/cluster-facts.js';

export type Finding = Pick<HealthFinding, 'severity' | 'message' | 'advice' | 'commands'> &
  Partial<Pick<HealthFinding, 'member' | 'entity_url'>>;

/** A pure function: it reads neither the clock nor the database. */
export type Check = (facts: ClusterFacts) => Finding[];

/** A check of each member that has reported its facts. */
export const ofEachMember =
  (check: (own: MemberFacts, member: Member, cluster: ClusterFacts) => Finding[]): Check =>
  (cluster) =>
    cluster.members.flatMap((member) =>
      member.answer.kind === 'facts' ? check(member.answer.facts, member, cluster).map((found) => ({ ...found, member: member.name })) : [],
    );

/** It is cut off from the leader, so its database may lack a failover of its instances. */
export const isOutdated = ({ answer, cutFrom = [] }: Member): boolean =>
  cutFrom.length > 0 && answer.kind === 'facts' && !answer.facts.replica.isCurrent;

/** @param verb Such as `storage info`. @param scope Flags that are left out where they are the default. */
export function incus(
  verb: string,
  args: readonly string[] = [],
  scope: { readonly project?: string; readonly target?: string; readonly flags?: readonly string[] } = {},
): string {
  const { project = '', target = '' } = scope;
  const flags = [
    ...(scope.flags ?? []),
    ...(project === '' || project === DEFAULT_PROJECT ? [] : ['--project', project]),
    ...(target ? ['--target', target] : []),
  ];
  const words = args.some((arg) => arg.startsWith('-')) ? [...flags, '--', ...args] : [...args, ...flags];
  return shellCommand('incus', ...verb.split(' '), ...words);
}

/** Where the operator has to log in. */
export const onHost = (member: string): string => (member === '' ? 'on the server' : `on ${quote(member)}`);

export const named = (name: string, project: string): string =>
  project === '' || project === DEFAULT_PROJECT ? quote(name) : `${quote(name)} in project ${quote(project)}`;

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;

export function duration(ms: number): string {
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return counted(seconds, 'second');
  if (seconds < 2 * 3600) return counted(Math.round(seconds / 60), 'minute');
  return seconds < 48 * 3600 ? counted(Math.round(seconds / 3600), 'hour') : counted(Math.round(seconds / 86_400), 'day');
}

export const RESTART = 'systemctl restart incusd';
export const READ_LOG = 'tail -n 100 /var/log/incus/incusd.log';
