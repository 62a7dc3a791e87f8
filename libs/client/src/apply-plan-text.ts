import { withPort } from '@incus/api/ingress/route-config.js';
import { type ApplyChange, type ApplyDifference, type ApplyPlan, applyTitle } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';

const SIGNS = { create: '+', update: '~', delete: '-' } as const;
/** The server hides the keys that are declared secret. This guesses among the others, such as `user.password`. */
const SECRET = /pass|secret|token|credential|auth|[._]key$/i;
/** Compose files have passwords in these under any name. */
const OF_SERVICES = /^config\.(environment\.|oci\.(command|entrypoint)$|healthcheck\.command$)/;
const VALUE_LENGTH_MAX = 100;

function valueText(isSecret: boolean, value: string): string {
  if (isSecret) return '(hidden)';
  const short = value.length > VALUE_LENGTH_MAX ? `${value.slice(0, VALUE_LENGTH_MAX)}…` : value;
  return /^\S+$/.test(short) ? short : quote(short);
}

/** Begins with `+`, `-` or `~`, and hides secrets. */
export function differenceText({ field, from, to }: ApplyDifference, isStack: boolean): string {
  const isSecret = SECRET.test(field) || (isStack && OF_SERVICES.test(field));
  if (from === '') return `+ ${field}: ${valueText(isSecret, to)}`;
  if (to === '') return `- ${field}: ${valueText(isSecret, from)}`;
  if (isSecret || (!from.includes('\n') && !to.includes('\n')))
    return `~ ${field}: ${valueText(isSecret, from)} -> ${valueText(isSecret, to)}`;
  const [had, has] = [new Set(from.split('\n')), new Set(to.split('\n'))];
  const lines = (sign: string, these: Set<string>, others: Set<string>): string[] =>
    [...these].filter((line) => !others.has(line)).map((line) => `        ${sign} ${SECRET.test(line) ? '(hidden)' : line}`);
  return [`~ ${field}:`, ...lines('-', had, has), ...lines('+', has, had)].join('\n');
}

function restartText({ kind, restarts, needs_restart: keys }: ApplyChange): string[] {
  if (restarts) return ['restarts'];
  if (keys.length === 0) return [];
  return [`${kind === 'instance' ? 'needs a restart' : 'its running instances need a restart'} for ${keys.join(', ')}`];
}

/** What a change costs: data, or a restart. */
export const remarksOf = (change: ApplyChange): string[] => [
  ...(change.deletes_data ? [change.action === 'delete' ? 'deletes its data' : 'replaces its root disk'] : []),
  ...restartText(change),
];

function changeText(change: ApplyChange, isStack: boolean): string {
  const [{ action, location }, remarks] = [change, remarksOf(change)];
  const heading = `${SIGNS[action]} ${applyTitle(change)}${action === 'create' && location !== '' ? ` on ${location}` : ''}`;
  const lines = change.differences.map((difference) => `    ${differenceText(difference, isStack)}`);
  return [remarks.length === 0 ? heading : `${heading} (${remarks.join('; ')})`, ...lines].join('\n');
}

/** One line, or none. */
export function publicText({ routes = [], new_ports: ports = [] }: ApplyPlan): string[] {
  const urls = new Set(routes.filter((route) => route.becomes_public).map(({ url }) => url));
  const all = [...urls, ...ports.map((port) => `port ${port}`)];
  return all.length === 0 ? [] : [`Becomes public, without a password: ${all.join(', ')}`];
}

export function planText(plan: ApplyPlan, isStack: boolean): string {
  const { changes, unchanged, routes = [] } = plan;
  const count = (action: ApplyChange['action']): string => `${changes.filter((change) => change.action === action).length} to ${action}`;
  const summary = changes.length === 0 ? 'No changes' : `Plan: ${count('create')}, ${count('update')}, ${count('delete')}`;
  const urls = routes.map(({ url, instance, port }) => `Route: ${url} -> ${withPort(instance, port)}`);
  return [
    ...changes.map((change) => changeText(change, isStack)),
    ...urls,
    ...publicText(plan),
    `${summary}, ${unchanged} unchanged`,
    '',
  ].join('\n');
}
