import { type Stack, STACKS_EXTENSION } from '@incus/api/server/stack.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';

export const STACK_USAGE = '[<remote>:]<stack>';

export async function namedStack(
  cli: Cli,
  argument = '',
): Promise<{ client: IncusClient; remote: string; url: string; read: () => Promise<Stack> }> {
  const { client, remote, name } = await cli.resource(argument);
  if (name === '') throw new Error('Missing stack name');
  await client.requireExtension(STACKS_EXTENSION);
  const url = path`/1.0/x-stacks/${name}`;
  return { client, remote, url, read: async () => (await client.get<Stack>(url)).value };
}
