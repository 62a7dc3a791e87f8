/** The Compose files that a command works on: those that the server has of a stack, or local ones. */
import { existsSync } from 'node:fs';
import { STACK_SET_PREFIX, type Stack, STACKS_EXTENSION } from '@incus/api/server/stack.js';
import type { Input } from '@incus/client/compose/described.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { type FlagValues, listFlag } from '../../cli/flags.js';
import { ifFound } from '../../cli/if-found.js';
import type { ApplyChoices } from '../apply/apply-input.js';
import { COMPOSE_FILES } from '../apply/input-files.js';
import { readInput } from '../apply/input.js';
import { type ReadChoices, revisionFlag, storedStack } from './source.js';

export const FILES_HELP = `It uses the files that the server has of the stack, or those of -f.
The stack "." is that of the Compose file in this directory.`;

export const FILE_FLAGS = {
  file: listFlag('Compose file or directory, instead of the stored files', 'f'),
  profile: listFlag('Profile of the Compose file whose services run too'),
  'env-file': listFlag('File with the variables of a local Compose file (default: .env)'),
  revision: revisionFlag,
};

export interface StackFiles {
  readonly client: IncusClient;
  readonly input: Input;
  /** Undefined: it does not exist yet. */
  readonly stack: Stack | undefined;
  /** What an apply of them needs. */
  readonly choices: Pick<ApplyChoices, 'merge' | 'baseRevision'>;
}

export async function stackFiles(cli: Cli, argument: string, flags: FlagValues<typeof FILE_FLAGS> & ReadChoices): Promise<StackFiles> {
  const { client, remote, name } = await cli.resource(argument);
  const set = name === '.' ? '' : name;
  if (set !== '' && flags.file === undefined) {
    if (flags['env-file'] !== undefined) throw new Error('--env-file is for local files. Name the Compose file with -f');
    const { stack, source, translate } = await storedStack(cli, argument, flags.revision);
    const input = await translate({ ...source, profiles: flags.profile ?? source.profiles }, flags);
    return { client, stack, input, choices: { merge: true, baseRevision: stack.revisions?.[0]?.revision } };
  }
  if (flags.revision !== '') throw new Error('--revision is for the stored files of a stack. Name the stack, without -f');
  if (flags.file === undefined && !COMPOSE_FILES.some((file) => existsSync(file)))
    throw new Error('This directory has no compose.yaml. Name a stack, or a file with -f');
  await client.requireExtension(STACKS_EXTENSION);
  const input = await readInput({ cli, client, remote }, flags.file ?? ['.'], { ...flags, set });
  if (input.model === undefined) throw new Error('This is not a Compose file: it has no "services"');
  const stack = await ifFound(client.get<Stack>(path`/1.0/x-stacks/${input.set.slice(STACK_SET_PREFIX.length)}`));
  return { client, input, stack: stack?.value, choices: {} };
}
