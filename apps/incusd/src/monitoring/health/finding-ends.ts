/** Why a finding is no longer in the report. Its absence alone does not show that the object works (decision 95). */
import type { HealthFinding } from '@incus/api/cluster/health.js';
import { healthCheckOf } from '@incus/api/instances/health-check.js';
import { quote } from '@incus/api/values/go-text.js';
import { findInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isEntityMissing } from '@incus/db/repositories/server/missing-entities.js';
import { listWarnings } from '@incus/db/repositories/server/warnings.repository.js';
import type { View } from '@incus/db/store/store.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { isMeantToRun } from '../../instances/core/meant-to-run.js';
import { isFinding, warningFinding } from './checks/warnings.js';
import type { ClusterFacts } from './facts/cluster-facts.js';

export type Subject = Pick<HealthFinding, 'check' | 'member' | 'entity_url'>;

/** `open`: nothing shows yet that it works. `closed`: the check no longer applies. */
export type FindingEnd = { readonly state: 'resolved' | 'open' } | { readonly state: 'closed'; readonly reason: string };

export const RESOLVED: FindingEnd = { state: 'resolved' };
export const OPEN: FindingEnd = { state: 'open' };
export const closed = (reason: string): FindingEnd => ({ state: 'closed', reason });

const STOPPED = closed('The instance is stopped');
const TURNED_OFF = closed('It is no longer configured');

/** These compare members, so a finding about one of them vanishes when a different one does not answer. */
const ACROSS_MEMBERS: ReadonlySet<string> = new Set(['link', 'mesh', 'target', 'clock']);

export function endOf(view: View, facts: ClusterFacts, findings: readonly HealthFinding[], subject: Subject): FindingEnd {
  const { check, member, entity_url: url } = subject;
  const [pathText = '', query] = url.split('?');
  const path = pathText.split('/').slice(2).map(decodeURIComponent);
  const project = new URLSearchParams(query).get('project') ?? DEFAULT_PROJECT;
  if (isEntityMissing(view, project, path)) return closed('The object was deleted or renamed');
  if (member !== '' && facts.self !== '' && !facts.members.some(({ name }) => name === member))
    return closed('The member was removed or renamed');
  if (check === 'warning') return ofWarning(view, subject);
  if (ACROSS_MEMBERS.has(check) && facts.members.some(({ answer }) => answer.kind !== 'facts')) return OPEN;
  const instance = path[0] === 'instances' ? findInstance(view, project, path[1] ?? '') : undefined;
  const elsewhere = findings.find((one) => one.check === check && one.entity_url === url && one.member !== member);
  // Each member has its own part of a pool or network, which can be repaired by itself.
  if (elsewhere !== undefined && url !== '' && !['pool', 'apply'].includes(check))
    return closed(`It is now reported for ${elsewhere.member === '' ? 'the cluster' : quote(elsewhere.member)}`);
  if (check === 'doctor') return hasRunDoctor(facts, member) ? RESOLVED : OPEN;
  if (check === 'target') return ofTargets(facts, path.at(-1));
  if (check === 'failover') return ofFailover(facts, member, instance);
  return instance === undefined ? RESOLVED : ofInstance(facts, check, instance);
}

/** A daemon that has just started has no result yet. */
const hasRunDoctor = ({ members }: ClusterFacts, member: string): boolean =>
  members.some(({ name, answer }) => name === member && answer.kind === 'facts' && answer.facts.host.doctor !== undefined);

const isOf =
  (instance: InstanceRecord) =>
  ({ project, name }: Pick<InstanceRecord, 'project' | 'name'>): boolean =>
    project === instance.project && name === instance.name;

function ofInstance(facts: ClusterFacts, check: string, instance: InstanceRecord): FindingEnd {
  switch (check) {
    case 'instance':
      return ofGuest(facts, instance);
    case 'healthcheck':
      return healthCheckOf(instance.expandedConfig) === undefined ? TURNED_OFF : ofGuest(facts, instance);
    case 'replication':
      return facts.replication.some(isOf(instance)) ? RESOLVED : TURNED_OFF;
    case 'backup':
      return facts.repositoryBackups.jobs.some(isOf(instance)) ? RESOLVED : TURNED_OFF;
    case 'snapshot':
      if (!instance.expandedConfig['snapshots.schedule']) return TURNED_OFF;
      return isMeantToRun(instance) ? RESOLVED : STOPPED;
    default:
      return RESOLVED;
  }
}

/** It works if it runs and passes its health check, on the member that has it now. */
function ofGuest({ members, self }: ClusterFacts, instance: InstanceRecord): FindingEnd {
  const answer = members.find(({ name }) => self === '' || name === instance.location)?.answer;
  if (answer?.kind !== 'facts') return OPEN;
  const { instances, unhealthy, unproven } = answer.facts;
  if ([...instances, ...unhealthy].some(isOf(instance)) || unproven.includes(instance.id)) return OPEN;
  return isMeantToRun(instance) ? RESOLVED : STOPPED;
}

/** The check says nothing about a target whose member is silent. */
function ofTargets({ listeners = [], members }: ClusterFacts, address: string | undefined): FindingEnd {
  const targets = listeners.filter((one) => one.address === address).flatMap((one) => one.targets);
  if (targets.length === 0) return TURNED_OFF;
  const silent = members.filter(({ answer }) => answer.kind !== 'facts');
  return targets.some(({ instance }) => silent.some(({ name }) => name === instance?.member)) ? OPEN : RESOLVED;
}

/** @param instance Undefined for a finding about several instances of the member. */
function ofFailover({ protection }: ClusterFacts, member: string, instance: InstanceRecord | undefined): FindingEnd {
  const statuses = protection.objects
    .filter((one) => one.type === 'instance' && (instance === undefined ? one.location === member : isOf(instance)(one)))
    .map(({ failover }) => failover.status);
  if (statuses.includes('blocked')) return OPEN;
  return statuses.some((status) => status !== 'none') ? RESOLVED : closed('No failover is planned any more');
}

function ofWarning(view: View, { member, entity_url: url }: Subject): FindingEnd {
  const statuses = listWarnings(view, undefined)
    .filter((one) => isFinding(one) && (member === '' || one.location === member) && warningFinding(one).entity_url === url)
    .sort((a, b) => Date.parse(b.lastSeenAt) - Date.parse(a.lastSeenAt))
    .map(({ status }) => status);
  // A different check reports it now.
  if (statuses.includes('new')) return OPEN;
  return statuses[0] === 'resolved' ? RESOLVED : closed('The warning was acknowledged or deleted');
}
