import { Moon, Pause, Play, Power, RefreshCcwDot, RotateCw, Square, type LucideIcon } from 'lucide-react';
import type { InstanceStatePut } from '@incus/api/instances/instance-state.js';
import { CREATED_AT_PARAMETER } from '@incus/api/instances/instance-summary.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { appendQuery, path, type Query } from '@incus/client/calls.js';
import { client } from '../../api/client.js';
import type { InstanceName } from '../../api/instance-summaries.js';
import type { PlanRequest } from '../../api/plans.js';
import { request } from '../../api/requests.js';

/** What the actions need to know of an instance. */
export interface InstanceHead extends InstanceName {
  readonly status: string;
  readonly type: string;
  readonly ephemeral: boolean;
  /** It has a saved state. */
  readonly stateful?: boolean;
  /** The rows of a list lack it. */
  readonly expanded_config?: Instance['expanded_config'];
}

/** Few containers can save their memory, so only those that ask for it are offered that. */
export const offersMemory = ({ type, expanded_config: config }: Pick<InstanceHead, 'type' | 'expanded_config'>): boolean =>
  type === 'virtual-machine' || isTrue(config?.['migration.stateful']);

/** @param rest Such as `/state`, already escaped. */
export const instanceUrl = ({ project, name, created_at }: InstanceName, rest = '', query: Query = {}): string =>
  appendQuery(`${path`/1.0/instances/${name}`}${rest}`, { ...query, project, [CREATED_AT_PARAMETER]: created_at });

export const planOf = (instance: InstanceName, body: PlanRequest['body'], query: Query = {}): PlanRequest => ({
  name: instance.name,
  url: instanceUrl(instance, '/x-plan', query),
  body,
});

export const instancePage = ({ project, name }: InstanceName, tab = ''): string =>
  appendQuery(`${path`/instances/${name}`}${tab && `/${tab}`}`, { project });

export const isRunning = ({ status }: Pick<InstanceHead, 'status'>): boolean => status === 'Running' || status === 'Ready';

export interface PowerAction {
  readonly label: string;
  readonly icon: LucideIcon;
  readonly appliesTo: (instance: InstanceHead) => boolean;
  readonly body: Partial<InstanceStatePut>;
  /** The arguments of `incus` before the names. */
  readonly words: readonly string[];
  /** It shows its plan first, also for one instance. */
  readonly isConfirmed?: boolean;
}

/** Seconds until a guest that ignores the request is reported. Force stop ends the wait earlier. */
const CLEANLY = { timeout: 300 };

export const POWER = {
  start: { label: 'Start', icon: Play, appliesTo: ({ status }) => status === 'Stopped', body: { action: 'start' }, words: ['start'] },
  resume: { label: 'Resume', icon: Play, appliesTo: ({ status }) => status === 'Frozen', body: { action: 'unfreeze' }, words: ['resume'] },
  restart: { label: 'Restart', icon: RotateCw, appliesTo: isRunning, body: { action: 'restart', ...CLEANLY }, words: ['restart'] },
  stop: { label: 'Stop', icon: Square, appliesTo: isRunning, body: { action: 'stop', ...CLEANLY }, words: ['stop'] },
  pause: { label: 'Pause', icon: Pause, appliesTo: isRunning, body: { action: 'freeze' }, words: ['pause'] },
  hibernate: {
    label: 'Hibernate',
    icon: Moon,
    appliesTo: (instance) => isRunning(instance) && offersMemory(instance) && !instance.ephemeral,
    body: { action: 'stop', stateful: true },
    words: ['stop', '--stateful'],
    isConfirmed: true,
  },
  boot: {
    label: 'Start afresh',
    icon: RefreshCcwDot,
    appliesTo: ({ status, stateful }) => status === 'Stopped' && stateful === true,
    body: { action: 'start', stateful: false },
    words: ['start', '--stateless'],
    isConfirmed: true,
  },
  kill: {
    label: 'Force stop',
    icon: Power,
    appliesTo: ({ status }) => status !== 'Stopped',
    body: { action: 'stop', force: true },
    words: ['stop', '--force'],
    isConfirmed: true,
  },
} satisfies Record<string, PowerAction>;

/** A start resumes a saved state, as that of the client does. */
const bodyOf = ({ stateful }: Pick<InstanceHead, 'stateful'>, action: PowerAction): PowerAction['body'] =>
  action === POWER.start ? { ...action.body, stateful: stateful === true } : action.body;

export const powerPlanOf = (instance: InstanceHead, action: PowerAction): PlanRequest => ({
  name: instance.name,
  url: instanceUrl(instance, '/state/x-plan'),
  body: bodyOf(instance, action),
});

export async function power(instance: InstanceName, action: PowerAction): Promise<void> {
  // What the page shows may be older than the saved state.
  const current = action === POWER.start ? (await client.get<Instance>(instanceUrl(instance))).value : {};
  await request('PUT', instanceUrl(instance, '/state'), bodyOf(current, action));
}

export async function deleteInstance(name: InstanceName): Promise<void> {
  await request('DELETE', instanceUrl(name, '', { 'x-force': 'true' }));
}
