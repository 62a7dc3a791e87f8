import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import type { Command } from '../../apps/incus/src/cli/command.js';
import { GLOBAL_FLAGS } from '../../apps/incus/src/cli/global-flags.js';
import { findCommand, resolve } from '../../apps/incus/src/cli/resolve.js';
import { COMMANDS } from '../../apps/incus/src/commands/tree.js';
import { stockClient70 } from '../fixtures/daemon.js';
import { testIf } from '../fixtures/skip.js';

/** What the stock client 7.0 has and ours may lack: a command with all below it, or one flag. */
const KNOWN_GAPS: Readonly<Record<string, string>> = {
  'admin os': 'Manages IncusOS, on which this server does not run',
  'completion powershell': 'The client completes in bash, zsh and fish',
};

interface StockCommand {
  readonly words: readonly string[];
  /** Such as `--force` and `-f`. */
  readonly flags: readonly string[];
}

/** From the client's manual, which one process writes for all commands. */
function stockCommands(client: string): StockCommand[] {
  const directory = mkdtempSync(join(tmpdir(), 'incus-ts-commands-'));
  try {
    execFileSync(client, ['--force-local', 'manpage', '--all', '--format=yaml', directory], { env: { INCUS_CONF: directory } });
    return readdirSync(directory)
      .filter((file) => /^incus_.*\.yaml$/.test(file))
      .map((file) => {
        const page = readFileSync(join(directory, file), 'utf8');
        const flags = [...page.matchAll(/^ {4}- name: "?([\w-]+)"?\n(?: {6}shorthand: "?(\w))?/gm)];
        return {
          words: file
            .replace(/\.yaml$/, '')
            .split('_')
            .slice(1),
          flags: flags.flatMap(([, name = '', short]) => (short === undefined ? [`--${name}`] : [`--${name}`, `-${short}`])),
        };
      });
  } finally {
    rmSync(directory, { recursive: true });
  }
}

async function ourCommand([first = '', ...rest]: readonly string[]): Promise<Command | undefined> {
  const top = await findCommand(COMMANDS, first)?.load();
  const found = top && resolve(top, rest, GLOBAL_FLAGS);
  return found?.argv.length === 0 ? found.path.at(-1) : undefined;
}

async function gapsOf({ words, flags }: StockCommand): Promise<string[]> {
  const ours = await ourCommand(words);
  if (ours === undefined) return [words.join(' ')];
  const known = Object.entries({ ...GLOBAL_FLAGS, ...ours.flags }).flatMap(([name, { short = '' }]) => [`--${name}`, `-${short}`]);
  return flags.filter((flag) => !known.includes(flag)).map((flag) => `${words.join(' ')} ${flag}`);
}

const client = stockClient70();

testIf(client !== undefined, 'needs the 7.0 client')('our client has the commands and flags of the stock client 7.0', async () => {
  const commands = stockCommands(client!);
  expect(commands.find(({ words }) => words.join(' ') === 'file pull')?.flags).toEqual(expect.arrayContaining(['--recursive', '-r']));
  const gaps = (await Promise.all(commands.map(gapsOf))).flat();
  expect(gaps.filter((gap) => !Object.keys(KNOWN_GAPS).some((known) => `${gap} `.startsWith(`${known} `)))).toEqual([]);
});
