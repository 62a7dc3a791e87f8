/** Our commands take the aliases, flags and numbers of arguments that the stock 7.0 client takes. */
import { expect, test } from '@jest/globals';
import { argumentLists } from '../../../../test/fixtures/stock-usage/argument-lists.js';
import { STOCK_COMMANDS, type StockCommand, type StockFlag } from '../../../../test/fixtures/stock-usage/stock-commands.js';
import type { Command } from '../cli/command.js';
import { type AnyFlag, type FlagSet, parseFlags } from '../cli/flags.js';
import { ALL_FLAG, GLOBAL_FLAGS } from '../cli/global-flags.js';
import { findCommand, resolve } from '../cli/resolve.js';
import { COMMANDS } from './tree.js';

/** Every difference, with its reason. */
const KNOWN: Readonly<Record<string, string>> = {
  'launch: alias init': 'In the stock client, too, "init" runs "create"',
  'low-level: alias debug': 'It is a command of its own, with the subcommands of Incus 6.0',
  'remote set-urls: alias set-url': 'It is a command of its own, which stores one URL unchanged',
  'low-level secureboot import: <instance> pk': 'The stock help shows the file as optional, but its parser requires it',
  'network list-allocations: default of --columns': 'Scripts read the columns of Incus 6.0 by their position',
  'remote add: default of --protocol': 'An empty protocol stands for "incus"',
};

async function ourCommand([first = '', ...rest]: readonly string[]): Promise<Command | undefined> {
  const top = await findCommand(COMMANDS, first)?.load();
  const found = top && resolve(top, rest, GLOBAL_FLAGS);
  return found?.argv.length === 0 ? found.path.at(-1) : undefined;
}

function flagDifference(stock: StockFlag, ours: AnyFlag | undefined): string[] {
  const isSwitch = stock.initial === 'false' || stock.initial === 'true';
  if (ours === undefined) return [`missing --${stock.name}`];
  if (stock.short !== undefined && stock.short !== ours.short) return [`missing -${stock.short}`];
  if (ours.bare !== (isSwitch ? 'true' : stock.bare)) return [`value of --${stock.name}`];
  return (ours.kind === 'list' ? '[]' : String(ours.initial)) === stock.initial ? [] : [`default of --${stock.name}`];
}

const flagDifferences = ({ flags }: StockCommand, ours: FlagSet): string[] =>
  flags.flatMap((flag) => flagDifference(flag, ours[flag.name]));

function takes({ flags, commandLineAt, arity: [min, max] = [0, -1] }: Command, list: readonly string[]): boolean {
  const { length } = parseFlags(flags, list, commandLineAt).args;
  return length >= min && (max === -1 || length <= max);
}

async function differences(stock: StockCommand): Promise<string[]> {
  if (stock.path === 'incus') return flagDifferences(stock, { ...GLOBAL_FLAGS, ...ALL_FLAG });
  const words = stock.path.split(' ');
  const ours = await ourCommand(words);
  if (ours === undefined) return ['missing'];
  const found = flagDifferences(stock, { ...GLOBAL_FLAGS, ...ours.flags });
  for (const alias of stock.aliases) if ((await ourCommand([...words.slice(0, -1), alias])) !== ours) found.push(`alias ${alias}`);
  const refused = stock.usage === '[command]' ? undefined : argumentLists(stock.usage).find((list) => !takes(ours, list));
  return refused === undefined ? found : [...found, refused.join(' ')];
}

test.each([
  ['', ['']],
  ['[<remote>:]<image>...', ['<image>', '<remote>:<image>', '<image> <image>', '<remote>:<image> <image>']],
  [
    '(--empty|<image>) [<new name> [<path>]]',
    ['--empty', '<image>'].flatMap((one) => [one, `${one} <new-name>`, `${one} <new-name> <path>`]),
  ],
  [
    '<role>[,<role>...] [<key>=<value>...]',
    ['<role>', '<role>,<role>'].flatMap((one) => [one, `${one} <key>=<value>`, `${one} <key>=<value> <key>=<value>`]),
  ],
])('the argument lists of "%s"', (usage, lists) => {
  expect(argumentLists(usage).map((list) => list.join(' '))).toEqual(lists);
});

test('only the known differences from the stock client exist', async () => {
  const found = [];
  for (const stock of STOCK_COMMANDS) for (const difference of await differences(stock)) found.push(`${stock.path}: ${difference}`);
  expect(found.sort()).toEqual(Object.keys(KNOWN).sort());
});
