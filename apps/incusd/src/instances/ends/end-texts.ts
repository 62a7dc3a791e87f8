/** The words and the remedy for each reason. They are not stored, so they follow a rename and a new release. */
import type { EndFacts, EndReason, InstanceEnd } from '@incus/api/instances/instance-end.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import { byteSizeError, parseByteSize } from '@incus/api/values/units.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { isFailure } from '../core/end-cause.js';

type Texts = readonly [summary: string, message: string];
type Remedy = Pick<InstanceEnd, 'advice' | 'command' | 'raised_limit'>;

const VERBS: Readonly<Record<string, string>> = { restart: 'Restarted', delete: 'Deleted' };
const verbOf = ({ action }: EndFacts): string => VERBS[action] ?? 'Stopped';
const hostOf = ({ location }: EndFacts): string => (location === '' ? 'The server' : `Member ${quote(location)}`);
const shortageOf = ({ memory_limit: limit }: EndFacts): string =>
  limit === undefined ? 'the host ran out of memory' : `it reached its memory limit of ${limit}`;

const moreOf = ({ detail }: EndFacts): string => (detail === undefined ? '' : `. ${detail}`);

const TEXTS: Readonly<Record<EndReason, (end: EndFacts) => Texts>> = {
  requested: (end) => ['Requested', `${verbOf(end)} by ${end.by ?? 'the server'}`],
  exited: ({ exit_status: status = 0 }) => [
    `Exit status ${status}`,
    `Its command ended with status ${status}${status > 128 && status <= 192 ? ` (signal ${status - 128})` : ''}`,
  ],
  'powered-off': () => ['Powered off', 'It shut itself down'],
  rebooted: () => ['Rebooted', 'It rebooted itself'],
  crashed: ({ detail = 'It crashed' }) => ['Crashed', detail],
  'out-of-memory': (end) => ['Out of memory', `The kernel killed it because ${shortageOf(end)}`],
  unhealthy: (end) => ['Unhealthy', `${verbOf(end)} because its health check failed${end.detail ? `: ${end.detail}` : ''}`],
  'restart-abandoned': () => ['Not restarted', 'Its restart policy has given up, or was turned off'],
  expired: (end) => ['Expired', `${verbOf(end)} at its deadline`],
  'run-ended': (end) => ['Run ended', `${verbOf(end)} at the end of its run`],
  ephemeral: () => ['Ephemeral', 'Deleted after its stop, because it was ephemeral'],
  discarded: () => ['Discarded', 'Deleted because its creation failed'],
  update: (end) => ['Update', `${verbOf(end)} for an update`],
  restore: (end) => ['Restore', `${verbOf(end)} for the restore of a snapshot`],
  move: (end) => ['Move', `${verbOf(end)} for a move${moreOf(end)}`],
  'shared-network': () => ['Shared network', 'Restarted with the instance whose network it shares'],
  evacuation: (end) => ['Evacuation', `${hostOf(end)} was evacuated${moreOf(end)}`],
  fence: (end) => ['Fenced', `${hostOf(end)} lost its cluster or its storage, and killed it so that it cannot run twice`],
  failover: (end) => ['Failover', `${hostOf(end)} was lost, and a different member took the instance over`],
  'host-shutdown': (end) => ['Host shutdown', `${hostOf(end)} was shut down`],
  'host-failure': (end) => ['Host failure', `${hostOf(end)} went down without a recorded shutdown, as in a power cut or a crash`],
  unknown: () => ['Unknown', 'It ended while the daemon was not running'],
};

const MIB = 2 ** 20;

/** Twice the limit that was reached. Undefined if memory was no cause, or the limit has been changed since. */
function raisedLimit({ memory_limit: limit }: EndFacts, { expandedConfig }: InstanceRecord): string | undefined {
  if (limit === undefined || limit !== expandedConfig['limits.memory']) return undefined;
  if (limit.endsWith('%')) return `${Math.min(100, 2 * Number.parseInt(limit, 10))}%`;
  if (byteSizeError(limit) !== undefined) return undefined;
  const mib = Math.ceil((2 * parseByteSize(limit)) / MIB);
  return mib % 1024 === 0 ? `${mib / 1024}GiB` : `${mib}MiB`;
}

function remedyOf(end: EndFacts, instance: InstanceRecord): Remedy {
  const { name, project, config } = instance;
  const incus = (...words: string[]): string =>
    shellCommand('incus', ...words, ...(project === DEFAULT_PROJECT ? [] : ['--project', project]));
  const limit = raisedLimit(end, instance);
  if (limit !== undefined) {
    const isService = config[APPLY_KEYS.set]?.includes(`/${STACK_SET_PREFIX}`) === true;
    const advice = isService ? 'Raise limits.memory now, and mem_limit in the Compose file so that it lasts' : 'Raise limits.memory';
    return { advice, command: incus('config', 'set', name, `limits.memory=${limit}`), raised_limit: limit };
  }
  if (end.memory_limit !== undefined) return { advice: 'The limit has been changed since then' };
  if (end.oom_kills !== undefined) return { advice: 'Free memory on the host, or set limits.memory on its instances' };
  if (end.reason === 'restart-abandoned')
    return { advice: 'Start it. If that fails, the error names the cause', command: incus('start', name) };
  if (['fence', 'failover', 'host-failure'].includes(end.reason)) return { advice: 'Check the host', command: 'incus cluster health' };
  return { advice: 'Read its output', command: incus('console', name, '--show-log') };
}

/** @param instance For the remedy of a failure. */
export function renderEnd(end: EndFacts, instance?: InstanceRecord): InstanceEnd {
  // A newer member may have recorded a reason that this one does not know.
  const [summary, text] = Object.hasOwn(TEXTS, end.reason) ? TEXTS[end.reason as EndReason](end) : [end.reason, verbOf(end)];
  const failed = isFailure(end);
  const hasEarlierKills = failed && end.oom_kills !== undefined && end.reason !== 'out-of-memory';
  const kills = hasEarlierKills ? `. Before that, the kernel killed a process of it because ${shortageOf(end)}` : '';
  const by = end.by === undefined || end.reason === 'requested' ? '' : ` (asked by ${end.by})`;
  const message = text + by + kills;
  return { ...end, failed, summary, message, ...(failed && instance !== undefined && remedyOf(end, instance)) };
}

/** The context of a lifecycle event. That of a request has its requestor instead, as in Incus. */
export function endContext(end: EndFacts | undefined): Record<string, unknown> {
  if (end === undefined || end.reason === 'requested') return {};
  const { reason, message, exit_status, restarts } = renderEnd(end);
  return { reason, message, ...(exit_status !== undefined && { exit_status }), ...(restarts > 0 && { restarts }) };
}
