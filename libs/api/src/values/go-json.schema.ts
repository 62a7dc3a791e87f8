/**
 * Zod pieces that read a JSON body the way the contract's reference implementation does (Go's encoding/json into a struct):
 * unknown keys are ignored, a missing or null field is the zero value of its type, a key may differ in case from the
 * contract's, and a value of the wrong type fails. Clients written against it rely on each of these.
 */

import { z } from 'zod';

import { type ConfigMap, type DevicesMap, MAP_KEYS_MAX } from './config-map.js';
import { describe } from './decode.js';
import { ZERO_TIME } from './envelope.js';
import { isTimestamp } from './time.js';

export const text = z
  .string()
  .nullish()
  .transform((value) => value ?? '');

export const flag = z
  .boolean()
  .nullish()
  .transform((value) => value ?? false);

/** Integers beyond 2^53 do not survive JSON.parse and are refused rather than rounded. */
export const integer = z
  .number()
  .int()
  .nullish()
  .transform((value) => value ?? 0);

export const uint32 = z
  .number()
  .int()
  .min(0)
  .max(0xffff_ffff)
  .nullish()
  .transform((value) => value ?? 0);

const timestampText = z.string().refine(isTimestamp, { error: 'expected a time in RFC 3339 format, such as 2026-01-31T12:00:00Z' });

/** The text is kept as sent, so nanoseconds and offset survive. */
export const timestamp = timestampText.nullish().transform((value) => value ?? ZERO_TIME);

/** A time that may be absent: unlike `timestamp`, "not sent" stays distinguishable. */
export const optionalTimestamp = timestampText.nullish().transform((value) => value ?? null);

/** A list where null and empty mean the same. */
export const list = <T>(element: z.ZodType<T>): z.ZodType<T[]> =>
  z
    .array(element)
    .nullish()
    .transform((value) => value ?? []);

/** A list where null ("not said") and empty ("none") differ. */
export const nullableList = <T>(element: z.ZodType<T>): z.ZodType<T[] | null> =>
  z
    .array(element)
    .nullish()
    .transform((value) => value ?? null);

export const texts = list(text);
export const nullableTexts = nullableList(text);

/** The value of a key or device option, which may be written as a number or a boolean. Rounded integers are refused. */
const setting = anything((value) => (typeof value === 'boolean' || isExact(value) ? String(value) : value)).pipe(text as z.ZodType<string>);

export const textMap: z.ZodType<Record<string, string>> = mapOf(text);
export const configMap: z.ZodType<ConfigMap> = mapOf(setting);
export const devicesMap: z.ZodType<DevicesMap> = mapOf(configMap);
export const nullableConfigMap: z.ZodType<ConfigMap | null> = orNull(configMap);
export const nullableDevicesMap: z.ZodType<DevicesMap | null> = orNull(devicesMap);

/**
 * A struct by value: missing or null is the struct with every field zero.
 *
 * @param missing Fields of the contract that are not built. Asking for one is an error, since the result would be another than was
 *   asked for; what says nothing passes, as clients send every field they know.
 */
export function struct<T extends object>(shape: Shape<T>, missing: readonly string[] = []): z.ZodType<T> {
  const object = z.object({ ...shape, ...Object.fromEntries(missing.map((field) => [field, unsupported])) });
  const known = { ...shape, ...Object.fromEntries(missing.map((field) => [field, undefined])) };
  return anything((value) => withContractKeys(value ?? {}, known)).pipe(object as unknown as z.ZodType<T>);
}

/**
 * Refuses fields that `struct` and `patch` would ignore, for bodies that grant rights: a misspelled field may be meant to narrow one.
 * @param fields Lower case. Unknown fields with a zero value pass.
 */
export function onlyFields<T>(fields: readonly string[], schema: z.ZodType<T>): z.ZodType<T> {
  return z
    .unknown()
    .optional()
    .superRefine((value, context) => {
      for (const [key, given] of Object.entries(isPlainObject(value) ? value : {}))
        if (!fields.includes(key.toLowerCase()) && !saysNothing(given))
          context.addIssue({ code: 'custom', message: `unknown field; use ${fields.join(', ')}`, path: [key] });
    })
    .pipe(schema);
}

const unsupported = z
  .unknown()
  .optional()
  .refine((value) => saysNothing(value), { error: 'not supported by this server' })
  .transform(() => undefined);

const saysNothing = (value: unknown): boolean =>
  typeof value === 'object' && value !== null ? Object.values(value).every(saysNothing) : !value || value === ZERO_TIME;

/** A struct by reference: missing or null is null. */
export const structOrNull = <T extends object>(shape: Shape<T>): z.ZodType<T | null> => orNull(struct(shape));

/**
 * What a PATCH carries: only the fields that were sent, checked as in `struct`. A null counts as not sent, since the contract
 * cannot tell the two apart either.
 *
 * @param missing As in `struct`.
 */
export function patch<T extends object>(fields: Shape<T>, missing: readonly string[] = []): z.ZodType<Partial<T>> {
  const shape = { ...fields, ...Object.fromEntries(missing.map((field) => [field, unsupported])) };
  return z
    .unknown()
    .optional()
    .transform((value, context): Partial<T> => {
      const body = withContractKeys(value ?? {}, shape);
      if (!isPlainObject(body)) return refuse(context, body);
      const result: Record<string, unknown> = {};
      for (const [field, schema] of Object.entries<z.ZodType>(shape)) {
        const sent = body[field];
        if (sent === undefined || sent === null) continue;
        const parsed = schema.safeParse(sent);
        if (parsed.success) result[field] = parsed.data;
        else for (const issue of parsed.error.issues) context.addIssue({ ...issue, path: [field, ...issue.path] });
      }
      return result as Partial<T>;
    });
}

/** One schema for each field of T, omissible ones included. */
export type Shape<T> = { readonly [K in keyof T]-?: z.ZodType<T[K]> };

/** Keys that would reach an object's prototype; no contract map has them. */
const FORBIDDEN_KEYS: ReadonlySet<string> = new Set(['__proto__']);

export function mapOf<T>(element: z.ZodType<T>): z.ZodType<Record<string, T>> {
  return z
    .unknown()
    .optional()
    .transform((value, context): Record<string, T> => {
      if (value === undefined || value === null) return {};
      if (!isPlainObject(value)) return refuse(context, value);
      const result: Record<string, T> = {};
      const entries = Object.entries(value);
      if (entries.length > MAP_KEYS_MAX) {
        context.addIssue({ code: 'custom', message: `has ${entries.length} keys, and at most ${MAP_KEYS_MAX} are allowed` });
        return z.NEVER;
      }
      for (const [key, raw] of entries) {
        const parsed = FORBIDDEN_KEYS.has(key) ? undefined : element.safeParse(raw);
        if (parsed?.success) result[key] = parsed.data;
        else if (parsed === undefined) context.addIssue({ code: 'custom', message: 'not allowed as a key', path: [key] });
        else for (const issue of parsed.error.issues) context.addIssue({ ...issue, path: [key, ...issue.path] });
      }
      return result;
    });
}

function orNull<T>(schema: z.ZodType<T>): z.ZodType<T | null> {
  return schema.nullish().transform((value) => value ?? null);
}

/** Accepts any input, also none at all, and rewrites it before the real schema sees it. */
function anything(rewrite: (value: unknown) => unknown): z.ZodType<unknown> {
  return z.unknown().optional().transform(rewrite);
}

const isExact = (value: unknown): value is number => typeof value === 'number' && Math.abs(value) <= Number.MAX_SAFE_INTEGER;

/** Renames keys that match a field only when case is ignored. An exact match wins. */
function withContractKeys(value: unknown, shape: object): unknown {
  if (!isPlainObject(value)) return value;
  const strays = Object.keys(value).filter((key) => !Object.hasOwn(shape, key));
  if (strays.length === 0) return value;
  const fieldOf = new Map(Object.keys(shape).map((field) => [field.toLowerCase(), field]));
  const result: Record<string, unknown> = { ...value };
  for (const key of strays) {
    const field = fieldOf.get(key.toLowerCase());
    if (field !== undefined && !Object.hasOwn(value, field)) result[field] = value[key];
  }
  return result;
}

function refuse(context: z.RefinementCtx, value: unknown): never {
  context.addIssue({ code: 'custom', message: `expected an object, got ${describe(value)}` });
  return z.NEVER;
}

const isPlainObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
