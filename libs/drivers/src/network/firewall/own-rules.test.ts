import { expect, test } from '@jest/globals';
import { addressSetsRuleset } from './address-sets.js';
import { chain } from './nft-network.js';
import { OwnRules, type Ruleset } from './own-rules.js';

const ruleset = (name: string, rules: readonly string[]): Ruleset => ({
  owner: name,
  script: ['table inet incus {', ...chain(name, 'filter hook input priority 0', rules), '}\n'].join('\n'),
});

/** @param present The number of rules that the kernel has in each chain. */
function firewallWith(present: Readonly<Record<string, number>>, refused = 'nothing'): { rules: OwnRules; applied: string[] } {
  const applied: string[] = [];
  const entries = Object.entries(present).flatMap(([name, count]) => [
    { chain: { name } },
    ...Array.from({ length: count }, () => ({ rule: { chain: name } })),
  ]);
  const rules = new OwnRules({
    apply: async (script) => (script.includes(refused) ? Promise.reject(new Error('refused')) : void applied.push(script)),
    list: async ([what]) => (what === 'tables' ? [{ table: { family: 'inet', name: 'incus' } }] : entries),
  });
  return { rules, applied };
}

test('only owners that lack a chain, a rule or a set are written again, sets first', async () => {
  const { rules, applied } = firewallWith({ whole: 1, extended: 2, short: 1 });
  const set = { owner: 'set', script: addressSetsRuleset('inet', [{ name: 'web', addresses: [] }]) };
  const [short, gone] = [ruleset('short', ['accept', 'drop']), ruleset('gone', [])];
  for (const one of [ruleset('whole', ['drop']), ruleset('extended', ['drop']), short, gone, set]) rules.adopt(one);
  expect(await rules.compare(false)).toEqual([{ owner: 'set' }, { owner: 'short' }, { owner: 'gone' }]);
  expect(applied).toEqual([]);
  await rules.compare(true);
  expect(applied).toEqual([set.script + short.script + gone.script]);
});

test('rules that were removed, or whose write failed, do not come back', async () => {
  const { rules } = firewallWith({}, 'bad');
  await rules.write(ruleset('old', ['drop']));
  await rules.remove(['old'], 'delete');
  await expect(rules.write(ruleset('bad', ['drop']))).rejects.toThrow('refused');
  expect(rules.hasAny(['old', 'bad'])).toBe(false);
  expect(await rules.compare(true)).toEqual([]);
});

test('after the loss of the table everything is written, and one refused owner does not stop the others', async () => {
  const { rules, applied } = firewallWith({ one: 1, bad: 1, two: 1 }, 'bad');
  for (const name of ['one', 'bad', 'two']) rules.adopt(ruleset(name, ['drop']));
  rules.doubtAll();
  const failure = { owner: 'bad', error: new Error('refused') };
  expect(await rules.compare(true)).toEqual([{ owner: 'one' }, failure, { owner: 'two' }]);
  expect(applied).toEqual(['one', 'two'].map((name) => ruleset(name, ['drop']).script));
  expect(await rules.compare(true)).toEqual([failure]);
});
