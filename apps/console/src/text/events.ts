import type { EventLifecycle } from '@incus/api/server/event.js';
import { LIFECYCLE_VERBS, type LifecycleAction, type LifecycleSubject } from '@incus/api/server/lifecycle-actions.js';
import { formatSpan } from './format.js';

/** `%` stands for the name of the event's source. */
const SUBJECTS: Readonly<Record<LifecycleSubject, string>> = {
  'auth-group': 'Group %',
  'auth-login': 'A login',
  'auth-passkey': 'A passkey',
  'auth-token': 'API token %',
  certificate: 'Certificate %',
  cluster: 'Clustering',
  'cluster-certificate': 'The cluster certificate',
  'cluster-group': 'Cluster group %',
  'cluster-member': 'Member %',
  'cluster-token': 'A join token',
  config: 'A setting',
  image: 'Image %',
  'image-alias': 'Image alias %',
  'image-secret': 'A download token for image %',
  instance: 'Instance %',
  'instance-backup': 'Export %',
  'instance-fence': 'Instance %',
  'instance-file': 'A file of instance %',
  'instance-log': 'Log %',
  'instance-metadata': 'The metadata of instance %',
  'instance-metadata-template': 'A template of instance %',
  'instance-snapshot': 'Snapshot %',
  network: 'Network %',
  'network-acl': 'ACL %',
  'network-address-set': 'Address set %',
  'network-forward': 'Forward %',
  'network-integration': 'Network integration %',
  'network-load-balancer': 'Load balancer %',
  'network-peer': 'Network peer %',
  'network-zone': 'Network zone %',
  'network-zone-record': 'DNS record %',
  operation: 'An operation',
  profile: 'Profile %',
  project: 'Project %',
  'route-certificate': 'A certificate of routes',
  'route-lock': 'The lock of a former route',
  'storage-bucket': 'Bucket %',
  'storage-bucket-backup': 'Export %',
  'storage-bucket-key': 'Bucket key %',
  'storage-pool': 'Pool %',
  'storage-volume': 'Volume %',
  'storage-volume-backup': 'Export %',
  'storage-volume-file': 'A file of volume %',
  'storage-volume-snapshot': 'Snapshot %',
  warning: 'A warning',
  'x-backup': 'Backup %',
  'x-backup-repository': 'Repository %',
  'x-notification-target': 'Notification target %',
  'x-stack': 'Stack %',
};

/** Where "SUBJECT was VERB" would be wrong. */
const IRREGULAR: Readonly<Partial<Record<LifecycleAction, string>>> = {
  'cluster-shutdown': 'A shutdown of the cluster began',
  'cluster-member-healed': 'Member % was lost, and other members took over its protected instances',
  'cluster-member-marked-off': 'Member % was marked as switched off',
  'instance-shutdown': 'Instance % was shut down',
  'instance-ready': 'Instance % became ready',
  'instance-starting': 'Instance % began its health checks',
  'instance-healthy': 'Instance % became healthy',
  'instance-expired': 'Instance % was past its deadline',
  'instance-unhealthy': 'Instance % became unhealthy',
  'instance-failed-over': 'Instance % failed over',
  'instance-console': 'The console of instance % was opened',
  'instance-exec': 'A command was run in instance %',
  'instance-fence-frozen': 'Instance % was frozen, because its member could not reach the cluster',
  'instance-fence-resumed': 'Instance % was resumed after a freeze',
  'instance-fence-killed': 'Instance % was killed on a member that could not reach the cluster',
};

const SENTENCES: ReadonlyMap<string, string> = new Map([
  ...Object.entries(LIFECYCLE_VERBS).flatMap(([subject, verbs]) =>
    verbs.map((verb) => [`${subject}-${verb}`, `${SUBJECTS[subject as LifecycleSubject]} was ${verb}`] as const),
  ),
  ...Object.entries(IRREGULAR),
]);

type Happening = Pick<EventLifecycle, 'action' | 'context'>;

function detailOf({ action, context: { from, to, lost_seconds: lost, old_name: former } = {} }: Happening): string {
  if (action.endsWith('-renamed') && typeof former === 'string') return ` from ${former}`;
  if (action !== 'instance-failed-over' || typeof from !== 'string' || typeof to !== 'string') return '';
  return ` from ${from} to ${to}${Number(lost) > 0 ? `, and lost at most ${formatSpan(Number(lost))} of changes` : ''}`;
}

/** The words before and after the name of the event's source. Without `after`, the sentence has no name. */
export function eventSentence(event: Happening): { readonly before: string; readonly after?: string } {
  // A newer member may announce more.
  const [before = '', after] = (SENTENCES.get(event.action) ?? `The event ${event.action} happened to %`).split('%');
  return after === undefined ? { before } : { before, after: `${after}${detailOf(event)}` };
}
