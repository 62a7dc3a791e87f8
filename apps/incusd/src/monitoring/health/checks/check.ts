import type { HealthFinding, HealthNote } from '@incus/api/cluster/health.js';
import { quote } from '@incus/api/values/go-text.js';
import { remedyIn } from '@incus/base/remedy.js';
import { DEFAULT_PROJECT } from '../../../core/access/caller.js';
import type { MemberFacts } from '../../../core/member/member-facts.js';
import type { Action } from '../../../protection/status/mending-actions.js';
import type { ClusterFacts, Member } from '../facts/cluster-facts.js';

export { incus } from '../../../protection/status/mending-actions.js';

export interface Finding
  extends Pick<HealthFinding, 'severity' | 'message' | 'advice' | 'x_field'>,
    Partial<Pick<HealthFinding, 'member' | 'entity_url' | 'protection'>> {
  readonly x_code: string;
  /** Those that a client can offer as a button or link are actions. */
  readonly commands: readonly (string | Action)[];
}

export type Note = Omit<Finding, 'severity'>;

/** These findings put a failover or a restore at risk. */
const OF_PROTECTION: ReadonlySet<string> = new Set([
  'quorum',
  'link',
  'member',
  'replication',
  'failover',
  'snapshot',
  'backup',
  'restore',
]);

export function rendered(check: string, finding: Finding): HealthFinding {
  const isOfProtection = finding.protection === true || OF_PROTECTION.has(check);
  return { ...renderedNote(check, finding), severity: finding.severity, ...(isOfProtection && { protection: true }) };
}

/** As the API shows it. Where only work on a host helps, the advice is the action. */
export function renderedNote(check: string, finding: Note): HealthNote {
  const { member = '', entity_url = '', message, advice } = finding;
  const commands = finding.commands.map((one) => (typeof one === 'string' ? one : one.command));
  const actions = finding.commands.filter((one) => typeof one !== 'string');
  const x_actions = actions.length > 0 ? actions : [{ label: advice, ...(commands.length === 1 && { command: commands[0] }) }];
  return { check, member, entity_url, message, advice, commands, ...remedyIn({ ...finding, x_actions }) };
}

/** A pure function: it reads neither the clock nor the database. */
export type Check = (facts: ClusterFacts) => Finding[];

export type Notes = (facts: ClusterFacts) => Note[];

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
