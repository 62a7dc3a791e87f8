import type { AuditEntry } from '@incus/api/access/audit.js';
import type { Event, EventLifecycle, EventLogging } from '@incus/api/server/event.js';

/** One line for Loki, with the labels by which it is found there. */
export interface LokiEntry {
  readonly labels: Readonly<Record<string, string>>;
  /** Nanoseconds since 1970. */
  readonly at: string;
  readonly line: string;
}

export interface LokiNaming {
  /** Of the label `instance`. */
  readonly instance: string;
  /** Of the label `location`. */
  readonly location: string;
  /** Keys of events that become labels (`loki.labels`): the others are part of the line. */
  readonly labels: readonly string[];
}

/** Labels and lines are those of Incus, so that dashboards and queries keep working. */
export function lokiEntry(event: Event, { instance, location, labels }: LokiNaming): LokiEntry {
  const fixed: Record<string, string> = { app: 'incus', type: event.type, location, instance };
  const { said, values } = contentOf(event, fixed);
  const rest: string[] = [];
  for (const [key, value] of Object.entries(values).toSorted(([a], [b]) => (a < b ? -1 : 1))) {
    const label = key.replace(/\W/g, '_');
    if (labels.includes(key) && fixed[label] === undefined) fixed[label] = value;
    else rest.push(`${key}=${JSON.stringify(value)} `);
  }
  return { labels: fixed, at: `${Date.parse(event.timestamp)}000000`, line: `${rest.join('')}${said}` };
}

interface Content {
  readonly said: string;
  readonly values: Readonly<Record<string, string>>;
}

function contentOf({ type, metadata }: Event, fixed: Record<string, string>): Content {
  if (type === 'lifecycle') return ofLifecycle(metadata as EventLifecycle, fixed);
  return type === 'audit' ? ofAudit(metadata as AuditEntry) : ofLog(metadata as EventLogging);
}

const ofAudit = ({ method, path, ...rest }: AuditEntry): Content => ({ said: `${method} ${path}`, values: flat('audit', rest) });

function ofLifecycle({ action, source, context, requestor, name, project }: EventLifecycle, fixed: Record<string, string>): Content {
  if (name !== undefined && name !== '') fixed['name'] = name;
  if (project !== undefined && project !== '') fixed['project'] = project;
  const by = requestor && {
    'requester-address': requestor.address,
    'requester-protocol': requestor.protocol,
    'requester-username': requestor.username,
  };
  return { said: action, values: { action, source, ...flat('context', context ?? {}), ...by } };
}

const ofLog = ({ message, level, context }: EventLogging): Content => ({ said: message, values: { level, ...flat('context', context) } });

function flat(prefix: string, values: Readonly<Record<string, unknown>>): Record<string, string> {
  const parts = Object.entries(values).flatMap(([key, value]): [string, string][] => {
    const name = `${prefix}-${key}`;
    if (typeof value === 'object' && value !== null && !Array.isArray(value))
      return Object.entries(flat(name, value as Record<string, unknown>));
    return [[name, typeof value === 'string' ? value : JSON.stringify(value)]];
  });
  return Object.fromEntries(parts);
}
