/** Reads the output of `iptables-save -t filter`. nft lists the same rules without the options of extensions, such as the states. */
import { shellWords } from '@incus/base/shell-words.js';
import { type BaseChain, type Condition, type Field, type FilterTable, type Outcome, type Rule, UNKNOWN, valueOf } from './filter-table.js';
import { HOOKS } from './flow.js';

export function parseIptables(text: string): Pick<FilterTable, 'bases' | 'chains'> {
  const bases: BaseChain[] = [];
  const chains = new Map<string, Rule[]>();
  for (const line of text.split('\n')) {
    const [first = '', second = '', ...words] = shellWords(line) ?? [];
    if (first === '-A') chains.get(second)?.push(ruleOf(words, chains));
    if (!first.startsWith(':')) continue;
    const name = first.slice(1);
    const hook = HOOKS.find((one) => one.toUpperCase() === name);
    chains.set(name, []);
    if (hook !== undefined) bases.push({ name, hook, policy: second === 'DROP' ? 'drop' : 'accept' });
  }
  return { bases, chains };
}

const FIELDS: ReadonlyMap<string, Field> = new Map([
  ['-i', 'iif'],
  ['-o', 'oif'],
  ['-s', 'source'],
  ['-d', 'destination'],
  ['-p', 'protocol'],
  ['--dport', 'port'],
  ['--dports', 'port'],
  ['--sport', 'sourcePort'],
  ['--sports', 'sourcePort'],
  ['--state', 'state'],
  ['--ctstate', 'state'],
  ['--dst-type', 'addressType'],
]);

/** Options with one argument that do not choose packets. */
const NEUTRAL: ReadonlySet<string> = new Set(['-m', '--comment', '--limit', '--limit-burst']);

const TARGETS: ReadonlyMap<string, Outcome> = new Map([
  ['ACCEPT', 'accept'],
  ['DROP', 'drop'],
  ['REJECT', 'drop'],
  ['RETURN', 'return'],
] as const);

function ruleOf(words: string[], chains: FilterTable['chains']): Rule {
  const conditions: Condition[] = [];
  while (words.length > 0) {
    const isNegated = words[0] === '!';
    const option = words.splice(0, isNegated ? 2 : 1).at(-1) ?? '';
    const field = FIELDS.get(option);
    if (option === '-j' || option === '-g') {
      const [chain = ''] = words;
      return { conditions, outcome: chains.has(chain) ? { chain, returns: option === '-j' } : TARGETS.get(chain) };
    }
    if (NEUTRAL.has(option)) words.shift();
    else if (option === '--physdev-is-bridged') conditions.push({ field: 'state', values: ['bridged'], isNegated });
    else conditions.push(field === undefined ? UNKNOWN : { field, values: valuesOf(field, words.shift() ?? ''), isNegated });
  }
  return { conditions, outcome: undefined };
}

const valuesOf = (field: Field, list: string): Condition['values'] =>
  list.split(',').map((item) => {
    const [first = '', last] = field === 'port' || field === 'sourcePort' ? item.split(':') : [item.replace(/\+$/, '*')];
    return valueOf(field, first, last);
  });
