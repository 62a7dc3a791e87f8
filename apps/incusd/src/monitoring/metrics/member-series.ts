import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { gaugeText } from './exposition.js';

const STATUSES = ['online', 'offline', 'blocked', 'evacuated', 'evacuating', 'restoring'];

/** The API extension `metrics_cluster_members`, with the names, labels and help texts of Incus 7.0.2. */
export const memberSeries = (members: readonly ClusterMember[]): string =>
  [
    gaugeText(
      'incus_cluster_member',
      'Information about a cluster member.',
      members.map(({ architecture, failure_domain, server_name: member }) => [{ architecture, failure_domain, member }, 1]),
    ),
    gaugeText(
      'incus_cluster_member_status',
      'Whether a cluster member is in a given status.',
      members.flatMap((one) =>
        STATUSES.map((status) => [{ member: one.server_name, status }, one.status.toLowerCase() === status] as const),
      ),
    ),
    gaugeText(
      'incus_cluster_member_role',
      'Whether a cluster member holds a given role.',
      members.flatMap(({ server_name: member, roles }) => roles.map((role) => [{ member, role }, 1] as const)),
    ),
    gaugeText(
      'incus_cluster_member_group',
      'Whether a cluster member belongs to a given group.',
      members.flatMap(({ server_name: member, groups }) => groups.map((group) => [{ group, member }, 1] as const)),
    ),
  ].join('');
