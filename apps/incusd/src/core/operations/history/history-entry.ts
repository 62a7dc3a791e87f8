import { createHash } from 'node:crypto';
import { z } from 'zod';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { StatusCode, STATUS_NAMES } from '@incus/api/values/envelope.js';
import type { RemedyAction } from '@incus/base/remedy.js';
import { secretMetadataOf } from '../../access/operation-rights.js';
import { failureAnswerOf } from '../failure-answer.js';
import { type Operation, RefusedWork } from '../operation.js';
import { redacted } from './redaction.js';

const OperationSchema = z.object({
  id: z.string(),
  class: z.string(),
  description: z.string(),
  created_at: z.iso.datetime(),
  updated_at: z.iso.datetime(),
  status: z.string(),
  status_code: z.number(),
  resources: z.record(z.string(), z.array(z.string())).nullable(),
  metadata: z.record(z.string(), z.unknown()).nullable(),
  may_cancel: z.boolean(),
  err: z.string(),
  location: z.string(),
  x_code: z.string().exactOptional(),
  x_field: z.string().exactOptional(),
  x_actions: z.array(z.custom<RemedyAction>()).readonly().exactOptional(),
}) satisfies z.ZodType<OperationRecord>;

/** Later releases read these lines too: add only optional fields. */
const EntrySchema = z.object({
  operation: OperationSchema,
  /** Names can be changed and used again, so the project is known by its key in the database of one cluster. */
  project: z.object({ name: z.string(), id: z.number().optional(), cluster: z.string() }),
  requestor: z.object({ username: z.string(), protocol: z.string(), address: z.string() }).optional(),
  /** See `name-holder.ts`. */
  holder: z.string().optional(),
  isConfidential: z.boolean().optional(),
  /** Of the random secret with which an untrusted client may wait for the operation. */
  secretHash: z.string().optional(),
  failure: z.object({ status: z.number(), message: z.string() }).optional(),
  isInterrupted: z.boolean().optional(),
});

/** One state of an operation, as it is stored. */
export type HistoryEntry = z.infer<typeof EntrySchema>;

/** Results that are kept. Any other metadata may be secret. */
const KEPT_METADATA: ReadonlySet<string> = new Set([
  ...['return', 'output', 'interactive', 'fingerprint', 'size', 'refreshed', 'notes'],
  ...['evacuation_results', 'x_notices', 'x_warning', 'backup', 'checks', 'made', 'x_egress'],
]);
const TEXT_LENGTH_MAX = 2000;
/** Of one value of the metadata, as JSON. */
const VALUE_LENGTH_MAX = 16_000;
/** Of one kind. */
const RESOURCES_MAX = 50;

const INTERRUPTED = 'Interrupted: the daemon stopped before it recorded the result. The operation may have succeeded, fully or in part';

export const hashOf = (secret: string): string => createHash('sha256').update(secret).digest('hex');

const shortened = (text: string): string => (text.length > TEXT_LENGTH_MAX ? `${text.slice(0, TEXT_LENGTH_MAX)}…` : text);

/** Whose an operation is, by IDs. It is found when the operation begins. */
export type Belonging = Pick<HistoryEntry, 'project' | 'holder'>;

export function entryOf(operation: Operation, { project, holder }: Belonging): HistoryEntry {
  const { x_field, x_actions, ...record } = operation.render();
  const failure = failureAnswerOf(operation);
  // The texts of refused work are fixed, and clients compare them.
  const secrets = operation.failure instanceof RefusedWork ? [] : [...secretMetadataOf(record), ...operation.secrets];
  const clean = (text: string): string => (text === '' ? '' : shortened(redacted(text, secrets)));
  // A command with a part cut out would be a different command.
  const isClean = (action: object): boolean => clean(JSON.stringify(action)) === JSON.stringify(action);
  const resources = Object.entries(record.resources ?? {}).map(
    ([kind, urls]) => [kind, urls.slice(0, RESOURCES_MAX).map(shortened)] as const,
  );
  const secret = record.metadata?.['secret'];
  return {
    operation: {
      ...record,
      resources: Object.fromEntries(resources),
      metadata: keptMetadata(record),
      may_cancel: false,
      err: clean(record.err),
      ...(x_field !== undefined && { x_field: clean(x_field) }),
      ...(x_actions !== undefined && { x_actions: x_actions.filter(isClean) }),
    },
    project,
    holder,
    requestor: operation.caller?.requestor,
    isConfidential: operation.isConfidential || undefined,
    secretHash: typeof secret === 'string' ? hashOf(secret) : undefined,
    failure: failure && { status: failure.status, message: clean(failure.message) },
  };
}

function keptMetadata({ metadata }: OperationRecord): Record<string, unknown> {
  const kept = Object.entries(metadata ?? {}).flatMap(([key, value]): [string, unknown][] => {
    if (!KEPT_METADATA.has(key) || value === undefined) return [];
    const json = JSON.stringify(value, (_, part: unknown) => (typeof part === 'string' ? redacted(part, []) : part));
    return json.length > VALUE_LENGTH_MAX ? [] : [[key, JSON.parse(json)]];
  });
  return Object.fromEntries(kept);
}

/** @param lastSignMs The last time at which its daemon is known to have run. */
export function asInterrupted(entry: HistoryEntry, lastSignMs: number): HistoryEntry {
  const updated_at = new Date(Math.max(lastSignMs, Date.parse(entry.operation.updated_at))).toISOString();
  const outcome = { updated_at, status: STATUS_NAMES[StatusCode.Failure], status_code: StatusCode.Failure, err: INTERRUPTED };
  return { ...entry, operation: { ...entry.operation, ...outcome }, failure: { status: 500, message: INTERRUPTED }, isInterrupted: true };
}

/** A line begins with the id, so that a reader can skip it without parsing. */
export const lineOf = (entry: HistoryEntry): string => `${entry.operation.id} ${JSON.stringify(entry)}`;

export const idInLine = (line: string): string => line.slice(0, line.indexOf(' '));

/** @returns Undefined for a damaged line. */
export function entryInLine(line: string): HistoryEntry | undefined {
  try {
    return EntrySchema.safeParse(JSON.parse(line.slice(line.indexOf(' ') + 1))).data;
  } catch {
    return undefined;
  }
}
