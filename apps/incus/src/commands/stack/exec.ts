import { isatty } from 'node:tty';
import { STACK_COMMANDS_EXTENSION } from '@incus/api/server/stack.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, type FlagValues, listFlag, onFlag, textFlag } from '../../cli/flags.js';
import { environmentOf, runAttached } from '../instance/exec.js';
import { namedService, namedStack, STACK_USAGE } from './named-stack.js';

export const EXEC_FLAGS = {
  user: textFlag('USER or USER:GROUP, as names or IDs (default: the user of the service)', { short: 'u' }),
  env: listFlag('Variable to set, as NAME=VALUE, or as NAME for its value here', 'e'),
  workdir: textFlag('Directory to run the command in (default: that of the service)', { short: 'w' }),
  interactive: onFlag('Pass on the standard input', 'i'),
  tty: boolFlag('Give the command a terminal (default: if input and output are terminals)', 't'),
  'no-tty': boolFlag('Give it no terminal', 'T'),
};

export interface ServiceCommand {
  readonly words: readonly string[];
  /** They are arguments of the image's entry point. */
  readonly entrypoint: boolean;
}

function withOwnValue(entry: string): string[] {
  if (entry.includes('=')) return [entry];
  return process.env[entry] === undefined ? [] : [`${entry}=${process.env[entry]}`];
}

/** @returns The exit code */
export function execInService(
  client: IncusClient,
  instance: string,
  { words, entrypoint }: ServiceCommand,
  flags: FlagValues<typeof EXEC_FLAGS>,
): Promise<number> {
  const request = {
    command: [...words],
    interactive: !flags['no-tty'] && (flags.tty || (flags.interactive && isatty(0) && isatty(1))),
    environment: environmentOf((flags.env ?? []).flatMap(withOwnValue)),
    cwd: flags.workdir,
    x_application: { user: flags.user, entrypoint },
  };
  return runAttached(client, instance, request, flags.interactive);
}

export const exec = command({
  name: 'exec',
  usage: `${STACK_USAGE} <service> [flags] [--] <command line>`,
  short: 'Run a command in a service, as its user',
  example: `incus stack exec shop db psql
    Open psql in the service db

incus stack exec -u root shop web sh
    Open a shell as root`,
  arity: [3, -1],
  commandLineAt: 2,
  flags: EXEC_FLAGS,
  async run({ cli, args: [argument, service = '', ...words], flags }) {
    const { client, read } = await namedStack(cli, argument);
    await client.requireExtension(STACK_COMMANDS_EXTENSION);
    const { instance } = namedService((await read()).services, service);
    cli.exitCode = await execInService(client, instance, { words, entrypoint: false }, flags);
  },
});
