import { type Fault, invalid } from '@incus/base/fault.js';
import { STORED_FORMATS } from '@incus/base/stored-formats.js';
import type { CapturedChange } from './capture.js';
import type { SqlValue } from '../sqlite/connection.js';
import type { Overtaken } from './row-locks.js';
import type { CommittedEvent, Revision } from './store.types.js';
import type { StatementMode, TracedStatement } from './trace.js';

/** What members agree on, one log entry each. */
export type StoreCommand = WriteSet | SchemaStep;

/** What a transaction did where it ran, and what it saw there. */
export interface WriteSet {
  readonly kind: 'write-set';
  /** Random; the same in every proposal of the same attempt. */
  readonly id: string;
  /** The revision it ran on. */
  readonly base: Revision;
  /** Undefined: it counts on exactly its base, and says nothing of what it saw. */
  readonly trace: readonly TracedStatement[] | undefined;
  /** Undefined: the first attempt of its transaction. */
  readonly overtaken: Overtaken | undefined;
  readonly outcome: Outcome;
}

/** What is left of a transaction once it is certified. */
export interface Outcome {
  readonly changes: readonly CapturedChange[];
  readonly events: readonly CommittedEvent[];
}

/** Brings the schema of every member to `version`, each with its own copy of the step. */
export interface SchemaStep {
  readonly kind: 'schema';
  readonly version: number;
  readonly nowMs: number;
}

/** Larger ones are refused as the caller's mistake: a log entry is held in memory several times by every member. */
export const WRITE_SET_BYTES_MAX = 4 * 1024 * 1024;
export const tooLarge = (): Fault =>
  invalid(`The change is too large: at most ${WRITE_SET_BYTES_MAX / 1024 ** 2} MiB can be written at once`);

/** With its trace, which repeats what was written. The log takes no larger entry. */
const COMMAND_BYTES_MAX = 2 * WRITE_SET_BYTES_MAX;

/** The limit applies to the outcome, so that what a single server accepts is not refused once it has a trace. */
export function isTooLarge(command: Buffer): boolean {
  const outcomeStart = command.indexOf(NEWLINE) + 1;
  return command.length > COMMAND_BYTES_MAX || command.indexOf(NEWLINE, outcomeStart) - outcomeStart > WRITE_SET_BYTES_MAX;
}

const FORMAT = STORED_FORMATS['log-entry'];
const NEWLINE = 0x0a;
/** The ends of JavaScript's calendar. */
const DATE_MS_MAX = 8.64e15;

/**
 * JSON lines: what it is, what it did, what it saw. Text, because an operator who dumps a log wants to read it, and
 * lines, because what it did is kept as it is in the history.
 */
export function encodeCommand(command: StoreCommand): Buffer {
  if (command.kind === 'schema') return Buffer.from(`${JSON.stringify({ format: FORMAT, ...command })}\n`);
  const { kind, id, base, trace, overtaken, outcome } = command;
  const head = { format: FORMAT, kind, id, base, isExact: trace === undefined, overtaken };
  const lines = [head, packOutcome(outcome), (trace ?? []).map(packStatement)];
  return Buffer.from(lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
}

/** @returns Undefined for what this program does not understand. */
export function decodeCommand(bytes: Uint8Array): StoreCommand | undefined {
  try {
    return decode(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength));
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof TypeError) return undefined;
    throw error;
  }
}

/** The version that a command records in its first field. Reads nothing else, because a newer version may have any shape. */
export function formatOfCommand(bytes: Uint8Array): number | undefined {
  const version = /^\{"format":([1-9]\d*)[,}]/.exec(Buffer.from(bytes.subarray(0, 24)).toString())?.[1];
  return version === undefined ? undefined : Number(version);
}

function decode(bytes: Buffer): StoreCommand | undefined {
  const [head, outcome, trace] = linesOf(bytes);
  const fields = JSON.parse(head ?? '') as Record<string, unknown>;
  if (fields['format'] !== FORMAT) return undefined;
  if (fields['kind'] === 'schema') {
    const { version, nowMs } = fields;
    return Number.isSafeInteger(version) && Number.isSafeInteger(nowMs) && Math.abs(nowMs as number) <= DATE_MS_MAX
      ? { kind: 'schema', version: version as number, nowMs: nowMs as number }
      : undefined;
  }
  const { kind, id, base, isExact } = fields;
  if (kind !== 'write-set' || typeof id !== 'string' || id === '' || !Number.isSafeInteger(base)) return undefined;
  const statements = JSON.parse(trace ?? '') as unknown[];
  if (!Array.isArray(statements)) return undefined;
  return {
    kind,
    id,
    base: base as number,
    trace: isExact === true ? undefined : statements.map(unpackStatement),
    overtaken: isOvertaken(fields['overtaken']) ? fields['overtaken'] : undefined,
    outcome: decodeOutcome(outcome ?? ''),
  };
}

/** Anything else says nothing, as to a version that does not know it: no verdict depends on it. */
function isOvertaken(value: unknown): value is Overtaken {
  const { first, times } = (value ?? {}) as Partial<Record<keyof Overtaken, unknown>>;
  return typeof first === 'string' && Number.isSafeInteger(times);
}

function linesOf(bytes: Buffer): string[] {
  const lines: string[] = [];
  for (let from = 0; from < bytes.length;) {
    const end = bytes.indexOf(NEWLINE, from);
    if (end === -1) throw new SyntaxError('a command ends with a newline');
    lines.push(bytes.toString('utf8', from, end));
    from = end + 1;
  }
  return lines;
}

export const encodeOutcome = (outcome: Outcome): string => JSON.stringify(packOutcome(outcome));

/** @throws SyntaxError or TypeError where the text is none. */
export function decodeOutcome(text: string): Outcome {
  const [changes, events] = JSON.parse(text) as unknown[];
  if (!Array.isArray(changes) || !Array.isArray(events)) throw new TypeError('an outcome has changes and events');
  if (!events.every(isEvent)) throw new TypeError('an event has its project, what happened, when and where');
  return { changes: changes.map(unpackChange), events };
}

// --- compact forms -----------------------------------------------------------------------------------------------------------

const packOutcome = ({ changes, events }: Outcome): unknown => [
  changes.map(({ table, before, after }) => [table, packRow(before), packRow(after)]),
  events,
];

/** @throws Fault `invalid` for numbers that JSON would not bring back as they were. */
function packRow(row: CapturedChange['before']): CapturedChange['before'] | null {
  for (const cell of Object.values(row ?? {})) {
    if (typeof cell === 'number' && !Number.isSafeInteger(cell)) throw invalid('Numbers in the database are whole and below 2^53');
    // The capture takes the result of a JSON function for JSON, and no member could read such an entry.
    if (typeof cell === 'object' && cell !== null) throw invalid("Append || '' to the result of a JSON function before you store it");
  }
  return row ?? null;
}

function unpackChange(packed: unknown): CapturedChange {
  if (!Array.isArray(packed)) throw new TypeError('a change is a list');
  const [table, before, after] = packed as unknown[];
  if (typeof table !== 'string' || !isRow(before) || !isRow(after) || (before === null && after === null))
    throw new TypeError('a change has a table and an image');
  return { table, before: before ?? undefined, after: after ?? undefined };
}

/** Watchers rely on it: one that fails over an event would fail on every member. */
const isEvent = (value: unknown): value is CommittedEvent => {
  if (typeof value !== 'object' || value === null) return false;
  const { project, lifecycle, atMs, location } = value as Partial<Record<keyof CommittedEvent, unknown>>;
  if (typeof lifecycle !== 'object' || lifecycle === null) return false;
  const { action, source } = lifecycle as Record<string, unknown>;
  return (
    typeof project === 'string' &&
    typeof action === 'string' &&
    typeof source === 'string' &&
    Number.isFinite(atMs) &&
    typeof location === 'string'
  );
};

const isRow = (value: unknown): value is NonNullable<CapturedChange['before']> | null =>
  value === null ||
  (typeof value === 'object' &&
    !Array.isArray(value) &&
    Object.values(value).every((cell) => cell === null || typeof cell === 'string' || typeof cell === 'number'));

const packStatement = ({ sql, params, mode, answer }: TracedStatement): unknown => [sql, params.map(packValue), mode, answer];

function unpackStatement(packed: unknown): TracedStatement {
  if (!Array.isArray(packed)) throw new TypeError('a statement is a list');
  const [sql, params, mode, answer] = packed as unknown[];
  if (typeof sql !== 'string' || !Array.isArray(params) || typeof answer !== 'string' || !isMode(mode))
    throw new TypeError('a statement has its text, parameters, mode and answer');
  return { sql, params: params.map(unpackValue), mode, answer };
}

const isMode = (value: unknown): value is StatementMode => value === 'all' || value === 'get' || value === 'raw' || value === 'run';

function packValue(value: SqlValue): unknown {
  if (typeof value === 'bigint') return { integer: value.toString() };
  if (Buffer.isBuffer(value)) return { bytes: value.toString('base64') };
  if (typeof value === 'number' && !Number.isFinite(value)) throw invalid('Numbers in the database are finite');
  // By its look: statements take more than their types say, and what cannot be read again would stop every member.
  if (value !== null && typeof value !== 'string' && typeof value !== 'number') throw invalid('Parameters are text, numbers or bytes');
  return value;
}

function unpackValue(packed: unknown): SqlValue {
  if (packed === null || typeof packed === 'string' || typeof packed === 'number') return packed;
  if (typeof packed === 'object' && 'integer' in packed && typeof packed.integer === 'string') return BigInt(packed.integer);
  if (typeof packed === 'object' && 'bytes' in packed && typeof packed.bytes === 'string') return Buffer.from(packed.bytes, 'base64');
  throw new TypeError('a parameter is text, a number, bytes or nothing');
}
