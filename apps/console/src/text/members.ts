import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { formatDuration } from './format.js';

/** A silent member stays `Online` until `cluster.offline_threshold`. Only its message says so. */
export const isSilent = ({ status, message }: Pick<ClusterMember, 'status' | 'message'>): boolean =>
  status === 'Offline' || message.startsWith('No heartbeat');

/** As in Incus, the message of an offline member has seconds and a timestamp. */
export const readableMessage = (message: string): string =>
  message.replace(/^No heartbeat for ([\d.]+)s \(.*\)$/, (_all, seconds: string) => `No heartbeat for ${formatDuration(Number(seconds))}`);
