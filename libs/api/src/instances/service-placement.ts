/** The services of a stack are on one member. That follows from their marks, so it also holds for a stack from before the cluster. */
import type { ConfigMap } from '../values/config-map.js';

type Config = Readonly<Record<string, string | undefined>>;

const LABEL_LENGTH_MAX = 63;
const SERVICE_MARK = /^([^/]+)\/compose\.(\S+) \/1\.0\/instances\/([^?]+)/;

/** The keys that decide {@link servicePlacement}. */
export const SERVICE_PLACEMENT_KEYS = [
  'user.apply.set',
  'user.compose.service',
  'user.compose.shared_network',
  'cluster.evacuate',
] as const;

/** @returns The keys `placement.*` of a Compose service that has no label. Undefined for a copy of one, and for any other instance. */
export function servicePlacement(project: string, name: string, config: Config): ConfigMap | undefined {
  const service = config['user.compose.service'];
  if (!service || config['placement.label']) return undefined;
  const [, markedProject, stack = '', markedName] = SERVICE_MARK.exec(config['user.apply.set'] ?? '') ?? [];
  if (markedProject !== project || markedName !== name) return undefined;
  // Without networks of its own, a stack that was applied in a cluster has this key, and may be spread over its members.
  const isOnSharedNetwork = service === name || Boolean(config['user.compose.shared_network']);
  if (isOnSharedNetwork && config['cluster.evacuate']) return undefined;
  return { 'placement.label': stack.slice(0, LABEL_LENGTH_MAX), 'placement.policy': 'together', 'placement.enforcement': 'required' };
}

/** How the marks of the services that get this label begin. */
export const marksWithLabel = (project: string, label: string): string =>
  `${project}/compose.${label}${label.length < LABEL_LENGTH_MAX ? ' ' : ''}`;

/** With it a service is independent of the member of its stack. */
export const ownLabel = (id: number): ConfigMap => ({ 'placement.label': `service-${id}` });
