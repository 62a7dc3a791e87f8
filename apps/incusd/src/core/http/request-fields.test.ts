import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { type ContractField, EXCHANGES, fieldsOf, plainType } from '../../../../../test/fixtures/contract-structs.js';
import { FEATURES } from '../../daemon/daemon.module.js';
import { servedRoutes, unnamed } from './served-routes.js';

/**
 * A field that the contract knows and this daemon ignores would give another result than was asked for, without a word. So each one is
 * either read or refused: the decoders of all requests are tried with every field of the contract's types.
 */
interface Decoder {
  safeParse(value: unknown): { readonly success: boolean; readonly data?: unknown };
}

const FOLDER = join(import.meta.dirname, '../../../../../libs/api/src');
const modules = await Promise.all(
  readdirSync(FOLDER, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.schema.ts'))
    .map((name) => import(join(FOLDER, name)) as Promise<Readonly<Record<string, Decoder>>>),
);
/** By name in lower case: ours are camel case also where the contract's are not. */
const DECODERS: ReadonlyMap<string, Decoder> = new Map(
  modules.flatMap((module) => Object.entries(module).map(([name, decoder]) => [name.toLowerCase(), decoder] as const)),
);

const served = new Set(servedRoutes(FEATURES));
/** Bridges have neither: all of it is refused. */
const REFUSED = /\/(load-balancers|peers)\b/;
const REQUESTS = EXCHANGES.filter(
  ({ method, path }) => !REFUSED.test(path) && served.has(`${method} ${unnamed(path.replace('...', ''))}`),
).flatMap(({ method, path, request }) =>
  request
    .filter((type) => fieldsOf(plainType(type))?.length !== 0)
    .map((type) => ({ title: `${method} ${path}`, type: plainType(type), isPatch: method === 'PATCH' })),
);

/** A value that says something. */
function sample(type: string): unknown {
  const plain = plainType(type).replace('*', '');
  const element = /^(?:\[\]|map\[\w+\])(.+)$/.exec(plain)?.[1];
  if (element !== undefined) return plain.startsWith('[]') ? [sample(element)] : { key: sample(element) };
  if (plain === 'bool') return true;
  if (plain === 'time.Time') return '2031-01-01T00:00:00Z';
  if (/^(u?int|float)/.test(plain)) return 7;
  if (fieldsOf(plain) !== undefined) return {};
  return plain === 'InstanceType' ? 'virtual-machine' : 'text';
}

/** Fields, also those of what is in them, that change nothing when they are sent. */
function ignored(decoder: Decoder, fields: readonly ContractField[], inside: (value: unknown) => unknown, where: string): string[] {
  const said = (value: unknown): string => JSON.stringify(decoder.safeParse(inside(value)));
  return fields.flatMap(({ name, type }) => {
    const inner = fieldsOf(plainType(type).replace('*', ''));
    if (inner !== undefined) return ignored(decoder, inner, (value) => inside({ [name]: value }), `${where}${name}.`);
    return said({ [name]: sample(type) }) === said({}) ? [`${where}${name}`] : [];
  });
}

test.each(REQUESTS)('$title: every field of $type is read or refused', ({ type, isPatch }) => {
  const name = type.toLowerCase();
  const whole = DECODERS.get(`${name}schema`);
  const partial = DECODERS.get(`${name}patchschema`);
  // Some routes have one decoder for both methods.
  const decoder = isPatch ? (partial ?? whole) : (whole ?? partial);
  expect(decoder).toBeDefined();
  const found = ignored(decoder!, fieldsOf(type)!, (value) => value, '');
  expect(found).toEqual([]);
});
