/** Reads the output of `nft -j list`. */
import {
  type BaseChain,
  type Condition,
  type Field,
  type FilterTable,
  type Outcome,
  type Rule,
  UNKNOWN,
  type Value,
  valueOf,
} from './filter-table.js';
import { HOOKS } from './flow.js';

type Json = Readonly<Record<string, unknown>>;

const objectOf = (value: unknown): Json => (typeof value === 'object' && value !== null ? (value as Json) : {});
const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : [value]);
const textOf = (value: unknown): string => (typeof value === 'string' || typeof value === 'number' ? String(value) : '');
const entriesOf = (listed: readonly Json[], kind: string): Json[] => listed.flatMap((one) => (kind in one ? [objectOf(one[kind])] : []));

export type TableHead = Pick<FilterTable, 'family' | 'name' | 'bases'>;

/** The tables that filter IP packets, from a listing that has their chains. */
export function filteringTables(listed: readonly Json[]): TableHead[] {
  const heads = new Map<string, TableHead>();
  for (const chain of entriesOf(listed, 'chain')) {
    const family = (['ip', 'ip6', 'inet'] as const).find((one) => one === chain['family']);
    const hook = HOOKS.find((one) => one === chain['hook']);
    if (family === undefined || hook === undefined || chain['type'] !== 'filter') continue;
    const name = textOf(chain['table']);
    const base: BaseChain = { name: textOf(chain['name']), hook, policy: chain['policy'] === 'drop' ? 'drop' : 'accept' };
    const key = `${family} ${name}`;
    heads.set(key, { family, name, bases: [...(heads.get(key)?.bases ?? []), base] });
  }
  return [...heads.values()];
}

/** The elements of a set or map, which a rule has or names. */
type Elements = (set: unknown) => readonly unknown[];

/** @param listed The listing of this table alone. */
export function parseNftTable(head: TableHead, listed: readonly Json[]): FilterTable {
  const sets = [...entriesOf(listed, 'set'), ...entriesOf(listed, 'map')];
  const named = new Map(sets.map((set) => [`@${textOf(set['name'])}`, set['elem'] ?? []]));
  const elements: Elements = (set) => listOf(named.get(textOf(set)) ?? objectOf(set)['set'] ?? set);
  const chains = new Map(entriesOf(listed, 'chain').map((chain): [string, Rule[]] => [textOf(chain['name']), []]));
  for (const rule of entriesOf(listed, 'rule'))
    for (const one of rulesOf(listOf(rule['expr']).map(objectOf), elements)) chains.get(textOf(rule['chain']))?.push(one);
  const isDormant = entriesOf(listed, 'table').some((table) => listOf(table['flags']).includes('dormant'));
  return { ...head, bases: isDormant ? [] : head.bases, chains };
}

/** A verdict map gives one rule for each element. */
function rulesOf(statements: readonly Json[], elements: Elements): Rule[] {
  const conditions: Condition[] = [];
  for (const statement of statements) {
    const outcome = outcomeOf(statement);
    if (outcome !== undefined) return [{ conditions, outcome }];
    if ('vmap' in statement) {
      const { key, data } = objectOf(statement['vmap']);
      return elements(data)
        .map(listOf)
        .map(([value, verdict]) => ({
          conditions: [...conditions, ...comparison(key, [value], false)],
          outcome: outcomeOf(objectOf(verdict)),
        }));
    }
    conditions.push(...conditionsOf(statement, elements));
  }
  return [];
}

function outcomeOf(statement: Json): Outcome | undefined {
  if ('accept' in statement) return 'accept';
  if ('return' in statement) return 'return';
  if ('drop' in statement || 'reject' in statement || objectOf(statement['xt'])['name'] === 'REJECT') return 'drop';
  const { target } = objectOf(statement['jump'] ?? statement['goto']);
  return typeof target === 'string' ? { chain: target, returns: 'jump' in statement } : undefined;
}

function conditionsOf(statement: Json, elements: Elements): Condition[] {
  if ('match' in statement) {
    const { op, left, right } = objectOf(statement['match']);
    return op === '==' || op === 'in' || op === '!=' ? comparison(left, elements(right), op === '!=') : [UNKNOWN];
  }
  if ('limit' in statement) return objectOf(statement['limit'])['inv'] === true ? [UNKNOWN] : [];
  // nft does not list the options of an iptables extension, so these are its usual uses.
  const extension = objectOf(statement['xt'])['name'];
  if (extension === 'conntrack') return [{ field: 'state', values: ['established'], isNegated: false }];
  if (extension === 'addrtype' || extension === 'comment') return [];
  return ['counter', 'log', 'mangle', 'flow'].some((kind) => kind in statement) ? [] : [UNKNOWN];
}

const FIELDS: ReadonlyMap<string, Field> = new Map([
  ['meta iifname', 'iif'],
  ['meta iif', 'iif'],
  ['meta oifname', 'oif'],
  ['meta oif', 'oif'],
  ['meta nfproto', 'family'],
  ['meta l4proto', 'protocol'],
  ['ct state', 'state'],
  ['ct status', 'state'],
  ['fib type', 'addressType'],
  ['ip protocol', 'protocol'],
  ['ip6 nexthdr', 'protocol'],
  ...['ip', 'ip6'].flatMap((header) => [[`${header} saddr`, 'source'] as const, [`${header} daddr`, 'destination'] as const]),
  ...['tcp', 'udp', 'th'].flatMap((header) => [[`${header} sport`, 'sourcePort'] as const, [`${header} dport`, 'port'] as const]),
]);

function comparison(left: unknown, values: readonly unknown[], isNegated: boolean): Condition[] {
  const [kind = '', content] = Object.entries(objectOf(left))[0] ?? [];
  const { key, result, protocol, field: part } = objectOf(content);
  const header = kind === 'payload' ? textOf(protocol) : '';
  const field = FIELDS.get(`${header || kind} ${textOf(key ?? result ?? part)}`);
  return [...impliedBy(header), field === undefined ? UNKNOWN : { field, isNegated, values: values.map((one) => elementOf(field, one)) }];
}

/** A rule that reads a header applies only to packets that have it. */
function impliedBy(header: string): Condition[] {
  if (header === '' || header === 'th' || header === 'ether') return [];
  if (header === 'ip' || header === 'ip6') return [{ field: 'family', values: [header === 'ip' ? 'ipv4' : 'ipv6'], isNegated: false }];
  return [{ field: 'protocol', values: [header], isNegated: false }];
}

function elementOf(field: Field, element: unknown): Value {
  const { prefix, range, elem } = objectOf(element);
  if (elem !== undefined) return elementOf(field, objectOf(elem)['val']);
  if (prefix !== undefined) return valueOf(field, `${textOf(objectOf(prefix)['addr'])}/${textOf(objectOf(prefix)['len'])}`);
  const [first = '', last] = listOf(range ?? element).map(textOf);
  return valueOf(field, first, last);
}
